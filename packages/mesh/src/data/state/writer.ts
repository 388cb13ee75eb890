import { KeyedLock, MeshError, backoffMs, isMeshError, sleep, type Backoff } from "@plexus/core";
import { isUndecided } from "../../transport/jetstream/error.ts";
import type { StateStore } from "../../transport/stores/state-store.ts";
import type { Deadline } from "../../runtime/deadline.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import {
  carriedOver,
  writeOutcomeOf,
  type StateRecord,
  type StoredState,
} from "../../transport/stores/state-record.ts";
import {
  isTransientWriteError,
  untilAdmitted,
  untilConnected,
} from "../../runtime/retry-until-decided.ts";

/** The new contents that a write gives a key. */
export interface Change {
  /** The new value, or undefined to remove the key. */
  readonly value: unknown;
  readonly ttlMs: number;
  /** The writer's fencing token, if it has one. */
  readonly fence: number | undefined;
}

/** The result of one write attempt: it was stored, or it conflicted with another record. */
export type Attempt =
  | { readonly kind: "stored"; readonly stored: StoredState }
  | { readonly kind: "conflict"; readonly found: StoredState | undefined };

/** The settings and callbacks of a `StateWriter`. */
export interface WriterOptions {
  /** Whether values can disappear without a write, for example by expiring. */
  readonly mayExpire: boolean;
  /** Called after each write attempt. */
  ended(attempt: Attempt): void;
}

const BETWEEN: Backoff = { firstMs: 5, maxMs: 500, factor: 2 };
const UNDECIDED_MS = 2;
const LAG_MS = 10; // pause before asking a lagging replica again
const PAUSE_MS = 50;

/**
 * Writes records by compare-and-set. A write with an unknown outcome is sent again unchanged: at most one copy can meet the condition, and
 * the key's record afterwards shows whether one did.
 */
export class StateWriter {
  readonly #runtime: Runtime;
  readonly #store: StateStore;
  readonly #options: WriterOptions;
  readonly #turns = new KeyedLock();
  #ops = 0;

  constructor(runtime: Runtime, store: StateStore, options: WriterOptions) {
    this.#runtime = runtime;
    this.#store = store;
    this.#options = options;
  }

  /** Serializes the writes of a key, so that this writer has at most one write with an unknown outcome per key. */
  async inTurn<T>(key: string, work: () => Promise<T>): Promise<T> {
    const release = await this.#turns.acquire(key);
    try {
      return await work();
    } finally {
      release();
    }
  }

  /** Backs off after a conflict, before the next attempt. */
  async backOff(attempt: number, deadline: Deadline): Promise<void> {
    await sleep(backoffMs(BETWEEN, attempt, Math.random));
    deadline.throwIfExpired();
  }

  /** Writes on top of `base`. Rejects with `FENCED`, with `TIMEOUT` if the outcome is unknown, or with the broker's refusal. */
  async put(
    key: string,
    base: StoredState | undefined,
    change: Change,
    deadline: Deadline,
  ): Promise<Attempt> {
    return this.#send(this.recordOf(key, base, change), base?.revision ?? 0, deadline, false);
  }

  /** Like {@link put}, for a write that this or another process may have sent before. */
  resend(record: StateRecord, expected: number, deadline: Deadline): Promise<Attempt> {
    return this.#send(record, expected, deadline, true);
  }

  /** Makes this writer's next record. Throws `FENCED`. */
  recordOf(
    key: string,
    base: StoredState | undefined,
    { value, ttlMs, fence }: Change,
  ): StateRecord {
    const { client } = this.#runtime;
    const before = base?.record.fence ?? 0;
    if (fence !== undefined && fence < before) throw fenced(key, fence, base!);
    return {
      key,
      value,
      by: client,
      op: ++this.#ops,
      fence: fence ?? before,
      ttlMs,
      past: carriedOver(base, client),
    };
  }

  async #send(record: StateRecord, expected: number, deadline: Deadline, doubtful: boolean) {
    const attempt = await this.#land(record, expected, deadline, doubtful);
    deadline.isInDoubt = false;
    this.#options.ended(attempt);
    return attempt;
  }

  /** Reads a key from the stream's leader, retrying until it answers. */
  async read(key: string, deadline: Deadline): Promise<StoredState | undefined> {
    for (;;) {
      deadline.throwIfExpired();
      try {
        return await deadline.race(this.#store.read(key));
      } catch (error) {
        if (deadline.signal.aborted || !isTransientWriteError(error) || this.#runtime.link.closed)
          throw error;
        await untilAdmitted(this.#runtime, PAUSE_MS);
      }
    }
  }

  async #land(
    record: StateRecord,
    expected: number,
    deadline: Deadline,
    doubtful: boolean,
  ): Promise<Attempt> {
    const { era } = this.#store.history;
    for (;;) {
      if (deadline.signal.aborted)
        throw doubtful ? deadline.unknownOutcome() : deadline.signal.reason;
      try {
        deadline.isInDoubt = true;
        const revision = await deadline.race(this.#store.write(record, expected));
        return landed(record, revision);
      } catch (error) {
        if (error === deadline.signal.reason) throw deadline.unknownOutcome();
        if (isUndecided(error)) {
          await sleep(UNDECIDED_MS * (0.5 + Math.random()));
          continue;
        }
        if (isMeshError(error, "CONFLICT")) {
          const ended = await this.#afterConflict(record, expected, doubtful, era, deadline);
          if (ended) return ended;
          continue; // the conflict came from a broker that was behind
        }
        if (!isTransientWriteError(error) || this.#runtime.link.closed) throw error;
        doubtful ||= !isUnsent(error);
        deadline.isInDoubt = doubtful;
        await untilConnected(this.#runtime, PAUSE_MS);
        const { refusal } = this.#runtime.link;
        if (refusal) throw doubtful ? deadline.unknownOutcome() : refusal;
      }
    }
  }

  /** Reads the key to find out what a conflict means. Returns undefined if the key still has the expected revision. */
  async #afterConflict(
    record: StateRecord,
    expected: number,
    doubtful: boolean,
    era: number,
    deadline: Deadline,
  ): Promise<Attempt | undefined> {
    for (;;) {
      // The loop repeats only while the answering broker is behind.
      let found: StoredState | undefined;
      try {
        found = await this.read(record.key, deadline);
      } catch (error) {
        throw doubtful ? deadline.unknownOutcome() : error;
      }
      const revision = found?.revision ?? 0;
      if (revision === expected) return undefined;
      if (revision > expected) {
        const outcome = doubtful ? writeOutcomeOf(found!, record.by, record.op, expected) : false;
        if (outcome === "unknown") throw deadline.unknownOutcome();
        if (outcome === false) return { kind: "conflict", found };
        return landed(record, outcome);
      }
      // The record is older than expected, or missing: it has expired, or the answering broker is behind.
      const expired = found === undefined && this.#options.mayExpire;
      if (expired || era !== this.#store.history.era) {
        if (doubtful) throw deadline.unknownOutcome();
        return { kind: "conflict", found };
      }
      await sleep(LAG_MS);
    }
  }
}

/** True if the write never left this process or had no receiver. */
function isUnsent(error: MeshError): boolean {
  return error.code === "NOT_CONNECTED" && error.details === undefined;
}

function landed(record: StateRecord, revision: number): Attempt {
  return { kind: "stored", stored: { record, revision, storedAt: Date.now() } };
}

function fenced(key: string, fence: number, { record }: StoredState): MeshError {
  const text = `State key ${key}: fencing token ${fence} is older than ${record.fence}, which ${record.by} has written with.`;
  return new MeshError("FENCED", text, { details: { fence: record.fence, by: record.by } });
}
