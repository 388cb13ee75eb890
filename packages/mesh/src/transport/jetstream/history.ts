import { setTimeout as sleep } from "node:timers/promises";
import { BoundedMap, backoffMs, isTransient } from "@plexus/core";
import type { BrokerApi } from "./broker-api.ts";
import { nowMs } from "../../base/clock.ts";
import type { Logger } from "../../base/log.ts";
import type { Link } from "../connection/link.ts";
import { isNoStream, noneWithoutStream } from "./error.ts";
import { HistoryEvidence, type Mark } from "./history-evidence.ts";

const MAX_KEYS = 1_024; // the most keys remembered per stream; the newest are kept
const BACKOFF = { firstMs: 50, maxMs: 500 };
const SUSPECT_MS = 1_000; // least time between two checks that are not caused by a reconnection
const SECOND_LOOK_MS = 3_000; // by then a new leader has applied its log, and a deposed one has not heard from its followers
const WARN_PERIOD_MS = 60_000; // one power cut affects many streams, and some readers notice it late

const ofLink = new WeakMap<Link, Histories>();

/** One connection's `StreamHistory` for each stream. */
export class Histories {
  readonly link: Link;
  /** The API client and logger for lost-write checks. Undefined if nothing on this connection outlives an outage, so no checks run. */
  checker: { readonly broker: BrokerApi; readonly log: Logger } | undefined;
  readonly #streams = new Map<string, StreamHistory>();
  #warnedMs = -Infinity;

  private constructor(link: Link) {
    this.link = link;
  }

  static of(link: Link): Histories {
    return ofLink.getOrInsertComputed(link, () => new Histories(link));
  }

  stream(name: string): StreamHistory {
    return this.#streams.getOrInsertComputed(name, () => new StreamHistory(this, name));
  }

  connectionLost(): void {
    for (const history of this.#streams.values()) history.doubt();
  }

  connectionRestored(): void {
    for (const history of this.#streams.values()) history.check();
  }

  /** Logs that a stream has lost confirmed writes. */
  report(stream: string): void {
    const known = nowMs() < this.#warnedMs + WARN_PERIOD_MS;
    if (!known) this.#warnedMs = nowMs();
    this.checker?.log[known ? "debug" : "warn"](
      { stream },
      "the broker's store has gone back in time, as after a power cut: confirmed writes are lost. This process reads the store again and continues. To prevent it, set sync_interval: always in the broker, or use three replicas",
    );
  }
}

/**
 * Detects that a stream has lost confirmed writes, as happens in a power cut. Components that cache data report the messages that they have
 * seen, and {@link watch} for losses. After each outage, the broker is asked for those messages. Readers with a position call {@link
 * rewoundTo}.
 */
export class StreamHistory {
  /** How many times the stream has lost writes. Sequences from different eras cannot be compared. */
  era = 0;
  /** How many outages and stale answers there have been. The stream may have lost writes in each. */
  doubts = 0;
  /** Set while a check is running. The promise never rejects, and the watchers are called before it resolves. */
  checking: Promise<void> | undefined;
  readonly #all: Histories;
  readonly #stream: string;
  readonly #listeners = new Set<() => void>();
  readonly #keys = new BoundedMap<string, Mark>(MAX_KEYS);
  #newest: Mark | undefined;
  /** For each outage not yet checked for lost writes, the messages seen before it. Checking later messages instead would hide a loss. */
  #doubted: { readonly newest: Mark | undefined; readonly keys: readonly Mark[] }[] = [];
  #changed = false;
  #suspectedMs = -Infinity;

  constructor(all: Histories, stream: string) {
    this.#all = all;
    this.#stream = stream;
  }

  /** Records a message that was seen in an append-only stream. */
  saw(mark: Mark): void {
    const known = this.#newest?.sequence ?? 0;
    if (mark.sequence < known || (mark.sequence === known && mark.storedAt === undefined)) return;
    this.#newest = mark;
    this.#changed = true;
  }

  /** Records the last message of an append-only stream, from the stream's state. */
  sawEnd({ last_seq: sequence, last_ts: time }: { last_seq: number; last_ts?: string }): void {
    const storedAt = Date.parse(time ?? "");
    if (storedAt > 0) this.saw({ sequence, storedAt });
  }

  /** Records a message that was seen in a stream that keeps the last message of each subject forever. */
  sawKey(subject: string, sequence: number, storedAt?: number): void {
    const known = this.revisionOf(subject);
    if (sequence < known || (sequence === known && storedAt === undefined)) return;
    this.#keys.set(subject, { subject, sequence, storedAt });
    this.#changed = true;
  }

  /** The highest sequence that {@link sawKey} remembers for a subject, or 0. */
  revisionOf(subject: string): number {
    return this.#keys.get(subject)?.sequence ?? 0;
  }

  /** Calls `listener`, which must not throw, whenever the stream has lost writes. Returns a function that removes the listener. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Starts a check after a stale answer from the broker. Behind a leaf node, a store can lose writes while the connection stays up. */
  suspect(): void {
    if (this.checking || nowMs() < this.#suspectedMs + SUSPECT_MS) return;
    this.#suspectedMs = nowMs();
    this.doubt();
    this.check();
  }

  /** Queues the stream's messages that this process has seen so far, so that the next check verifies that the stream still has them. */
  doubt(): void {
    this.doubts++;
    const empty = this.#newest === undefined && this.#keys.size === 0;
    if (empty || (this.#doubted.length > 0 && !this.#changed)) return;
    this.#changed = false;
    this.#doubted.push({ newest: this.#newest, keys: [...this.#keys.values()] });
  }

  check(): void {
    const { checker } = this.#all;
    if (checker === undefined || this.#doubted.length === 0) return;
    this.checking ??= this.#check(new HistoryEvidence(checker.broker, this.#stream));
  }

  /**
   * Checks whether the stream has lost `mark`, a reader's last message. If so, returns the sequence after which the reader must continue to
   * get every new message and none twice. Otherwise returns undefined. Rejects if the broker does not answer.
   */
  async rewoundTo(mark: Mark): Promise<number | undefined> {
    const { checker } = this.#all;
    if (checker === undefined) return undefined;
    const evidence = new HistoryEvidence(checker.broker, this.#stream);
    if (!(await this.#confirmed(evidence, () => evidence.lost(mark)))) return undefined;
    this.#all.report(this.#stream);
    return Math.min(mark.sequence - 1, (await noneWithoutStream(evidence.keptUpTo(mark))) ?? 0);
  }

  async #check(evidence: HistoryEvidence): Promise<void> {
    await Promise.resolve(); // yield, so that `checking` is set
    let failures = 0;
    while (this.#doubted.length > 0 && !this.#all.link.closed) {
      const { newest, keys } = this.#doubted[0]!;
      const lost = async (): Promise<boolean> =>
        (newest !== undefined && (await evidence.lost(newest))) || evidence.lostAny(keys);
      try {
        if (await this.#confirmed(evidence, lost)) this.#rewind();
        else this.#doubted.shift();
      } catch {
        if (!this.#all.link.connected) break; // the check is repeated after the reconnection
        await sleep(backoffMs(BACKOFF, ++failures), undefined, { ref: false });
      }
    }
    this.checking = undefined;
  }

  /** In a cluster, a loss must show in two checks, because one broker may be behind and a false alarm would abort work. */
  async #confirmed(evidence: HistoryEvidence, lost: () => Promise<boolean>): Promise<boolean> {
    const look = (): Promise<boolean> =>
      lost().catch((error: unknown) => {
        if (isNoStream(error)) return true;
        if (isTransient(error)) throw error;
        this.#all.checker?.log.debug(
          { err: error, stream: this.#stream },
          "a stream is not checked",
        );
        return false;
      });
    if (!(await look())) return false;
    if (!this.#all.link.clustered) return true;
    await sleep(SECOND_LOOK_MS, undefined, { ref: false });
    await noneWithoutStream(evidence.assertMajority());
    return look();
  }

  #rewind(): void {
    this.era++;
    this.#doubted = [];
    this.#keys.clear();
    this.#newest = undefined;
    this.#all.report(this.#stream);
    for (const listener of Array.from(this.#listeners)) listener();
  }
}
