import { MeshError, canceledError, onAbort, sleep, type Duration, isMeshError } from "@plexus/core";
import type { HeldLease } from "./lease.ts";
import { parseTtl } from "./expiry.ts";
import type { Leader } from "./record.ts";
import type { LeaseView } from "./view.ts";
import type { Logger } from "../../base/log.ts";

/** The argument that `onElected` receives when this process becomes the leader. */
export interface Leadership {
  /** The fencing token, which is higher than that of every earlier leader; see `Lease`. */
  readonly token: number;
  /** Aborts when leadership is lost (`FENCED`) or given up (`CANCELED`). `onElected` should then return promptly. */
  readonly signal: AbortSignal;
}

/** Options of `mesh.elect()`. */
export interface ElectOptions {
  /** How long the other candidates wait for an unresponsive leader, from 500 ms to 1 day. Default 10 s. */
  readonly ttl?: Duration;
  /** Runs while this process is the leader. When it returns, the lease is released, and this process becomes a candidate again. */
  readonly onElected: (leadership: Leadership) => unknown;
  /** Called if this process lacks the permission to be a candidate (`UNAUTHORIZED`). The process keeps retrying. */
  readonly onRefused?: (error: MeshError) => unknown;
  /** Called if a broker limit keeps this process from being a candidate (`LIMIT_EXCEEDED`). The process keeps retrying. */
  readonly onLimit?: (error: MeshError) => unknown;
}

/** This process's candidacy in a leader election. Disposing resigns. */
export interface Election extends AsyncDisposable {
  readonly name: string;
  /** The current leader, as far as this process knows. */
  readonly leader: Leader | undefined;
  /** Whether this process leads at this moment, by its own clock. */
  readonly leading: boolean;
  /** Calls `listener` whenever `leader` changes. Returns a function that removes the listener. */
  watch(listener: (leader: Leader | undefined) => void): () => void;
  /** Gives up leadership and leaves the election. Resolves when `onElected` has returned, or after the ttl (at most 30 s). */
  resign(): Promise<void>;
}

/**
 * Tells a leader whether a higher token that it has just read is stale. If the process still leads one ttl later, its lease was renewed
 * after the read. No newer leader exists then, and the token dates from before the lease store lost writes.
 */
export async function outlivesToken(
  election: Pick<Election, "leading">,
  term: AbortSignal,
  ttl: Duration,
): Promise<boolean> {
  await sleep(parseTtl(ttl), term).catch(() => undefined);
  return !term.aborted && election.leading;
}

/** The services that an election needs from the connection. */
export interface ElectionContext {
  readonly log: Logger;
  obtain(name: string, ttlMs: number, ended: AbortController): Promise<HeldLease>;
}

const MAX_PATIENCE_MS = 30_000; // longest wait for `onElected` to return after resigning; a draining host waits equally long
const PAUSE_MS = 1_000; // pause after a persistent failure, such as a missing permission

/** Repeatedly campaigns for a lease, and runs `onElected` while the lease is held. */
export class ElectionCandidate implements Election {
  readonly name: string;
  readonly #context: ElectionContext;
  readonly #view: LeaseView;
  readonly #ttlMs: number;
  readonly #onElected: (leadership: Leadership) => unknown;
  readonly #resigning = new AbortController();
  readonly #listeners = new Set<(leader: Leader | undefined) => void>();
  readonly #done: Promise<void>;
  #lease: HeldLease | undefined;
  #notifiedLeader: Leader | undefined;

  constructor(
    context: ElectionContext,
    view: LeaseView,
    name: string,
    { ttl, onElected, ...listeners }: ElectOptions,
    ended: () => void,
  ) {
    if (typeof onElected !== "function") {
      throw new MeshError("INVALID_CONTRACT", `Election ${name} needs a function onElected.`);
    }
    this.name = name;
    this.#context = context;
    this.#view = view;
    this.#ttlMs = parseTtl(ttl);
    this.#onElected = onElected;
    const unwatch = view.watch(() => this.#notify());
    this.#done = this.#campaign(listeners).finally(() => {
      unwatch();
      ended();
    });
  }

  get leader(): Leader | undefined {
    const { holder } = this.#view;
    const own = holder !== undefined && holder.token === this.#lease?.token;
    return own && !this.leading ? undefined : holder; // this process knows that its term has ended before the record shows it
  }

  get leading(): boolean {
    return this.#lease?.held ?? false;
  }

  watch(listener: (leader: Leader | undefined) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  resign(): Promise<void> {
    this.#resigning.abort(canceledError(`Resigned from election ${this.name}.`));
    return this.#done;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.resign();
  }

  async #campaign({
    onRefused,
    onLimit,
  }: Pick<ElectOptions, "onRefused" | "onLimit">): Promise<void> {
    const { signal } = this.#resigning;
    let logged = "";
    while (!signal.aborted) {
      try {
        this.#lease = await this.#context.obtain(this.name, this.#ttlMs, this.#resigning);
        logged = "";
        if (!signal.aborted) await this.#lead(this.#lease);
        else await this.#lease.release();
      } catch (error) {
        if (signal.aborted) return;
        const why = String(error);
        if (why !== logged) {
          this.#context.log.warn({ err: error, election: this.name }, "cannot stand for election");
          if (isMeshError(error, "UNAUTHORIZED") || isMeshError(error, "LIMIT_EXCEEDED")) {
            Promise.resolve(error)
              .then(error.code === "UNAUTHORIZED" ? onRefused : onLimit)
              .catch((err: unknown) =>
                this.#context.log.error({ err }, "onRefused or onLimit failed"),
              );
          }
        }
        logged = why;
        await sleep(PAUSE_MS, signal).catch(() => undefined);
      }
    }
  }

  async #lead(lease: HeldLease): Promise<void> {
    const term = new AbortController();
    const overdue = Promise.withResolvers<false>();
    let timer: NodeJS.Timeout | undefined;
    onAbort(lease.signal, () => {
      term.abort(lease.signal.reason);
      this.#notify();
    });
    const ignore = onAbort(this.#resigning.signal, () => {
      term.abort(this.#resigning.signal.reason);
      timer = setTimeout(() => overdue.resolve(false), Math.min(this.#ttlMs, MAX_PATIENCE_MS));
    });
    this.#notify();
    const work = this.#work({ token: lease.token, signal: term.signal });
    const inTime = await Promise.race([work, overdue.promise]);
    clearTimeout(timer);
    ignore();
    const { held } = lease;
    if (inTime) await lease.release();
    else this.#giveUpOn(lease);
    this.#notify();
    // Pause, or an `onElected` that returns at once would be re-elected as fast as the broker can write.
    if (held) await sleep(this.#ttlMs / 3, this.#resigning.signal).catch(() => undefined);
  }

  /** Lets the lease expire instead of releasing it: `onElected` is still running, so another leader must not start early. */
  #giveUpOn(lease: HeldLease): void {
    const text = "onElected is still running after the resignation: its lease is left to expire";
    this.#context.log.warn({ election: this.name }, text);
    lease.abandon();
  }

  async #work(leadership: Leadership): Promise<true> {
    try {
      await this.#onElected(leadership);
    } catch (error) {
      const { log } = this.#context;
      if (leadership.signal.aborted) log.debug({ err: error }, "onElected ended with its term");
      else log.error({ err: error, election: this.name }, "onElected failed");
    }
    return true;
  }

  #notify(): void {
    const { leader } = this;
    if (leader?.token === this.#notifiedLeader?.token) return;
    this.#notifiedLeader = leader;
    for (const listener of this.#listeners) {
      try {
        listener(leader);
      } catch (error) {
        this.#context.log.error({ err: error }, "a listener of an election failed");
      }
    }
  }
}
