import { MAX_TIMER_MS, MeshError, settledWithin } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Link } from "../connection/link.ts";
import { LEADER_REMEDY, mayBeTransient } from "./error.ts";

const PERIOD_MS = 500;
const ANSWER_MS = 1_000;
const VALID_MS = 3_000;
const SILENT_NS = 3e9; // a leader hears from its followers each second

interface Answer {
  readonly error?: { readonly code: number };
  readonly cluster?: { readonly leader?: string; readonly replicas?: { active: number }[] };
}

/**
 * Asks the brokers whether they work while an operation is slow, so that its timeout can blame
 * them. A cluster must have a majority, and a single broker must answer a ping.
 */
export class Quorum {
  readonly #link: Link;
  readonly #askedMs = new Map<string, number>();
  #lackedMs = -Infinity;

  constructor(link: Link) {
    this.#link = link;
  }

  /** True if there is no connection, or the brokers have just failed a check. */
  get isLacking(): boolean {
    return !this.#link.connected || nowMs() - this.#lackedMs <= VALID_MS;
  }

  /** The timeout of an operation. If the brokers lack and a repeat is safe, stored work waits. */
  timeoutError(text: string, isRepeatable = true): MeshError {
    const details = isRepeatable && this.isLacking ? { broker: true } : undefined;
    return new MeshError("TIMEOUT", text + this.reason, { details });
  }

  /** Sentences to append to an error; empty if the cluster is not known to lack a majority. */
  get reason(): string {
    if (!this.#link.clustered || nowMs() - this.#lackedMs > VALID_MS) return "";
    return ` The broker's JetStream does not answer, or has no leader. ${LEADER_REMEDY}`;
  }

  /** Checks the quorum in the last seconds before a timeout, until disposed. A quick operation causes no request. */
  watch(timeoutMs: number, stream?: string): Disposable {
    const look = (): void => {
      this.check(stream);
      timer = setTimeout(look, PERIOD_MS).unref();
    };
    let timer = setTimeout(
      look,
      Math.max(PERIOD_MS, Math.min(timeoutMs, MAX_TIMER_MS) - VALID_MS),
    ).unref();
    return { [Symbol.dispose]: () => clearTimeout(timer) };
  }

  /** Checks a stream's quorum in the background. The default is the registry's stream, which every user may query. */
  check(stream = `KV_${this.#link.mesh}-registry`): void {
    if (nowMs() - (this.#askedMs.get(stream) ?? -Infinity) < PERIOD_MS) return;
    this.#askedMs.set(stream, nowMs());
    void this.#works(stream).then((works) => works || (this.#lackedMs = nowMs()));
  }

  async #works(stream: string): Promise<boolean> {
    const { api, clustered, connected, connection } = this.#link;
    if (!connected) return false;
    if (!clustered) return settledWithin(this.#link.flush(), ANSWER_MS);
    return connection
      .request(`${api}.STREAM.INFO.${stream}`, "", { timeout: ANSWER_MS })
      .then((answer) => hasMajority(answer.json()))
      .catch((error: unknown) => !mayBeTransient(error));
  }
}

function hasMajority({ error, cluster }: Answer): boolean {
  if (error !== undefined) return error.code < 500;
  const followers = cluster?.replicas ?? [];
  const reachable = followers.filter(({ active }) => active < SILENT_NS).length;
  return Boolean(cluster?.leader) && 2 * reachable >= followers.length;
}
