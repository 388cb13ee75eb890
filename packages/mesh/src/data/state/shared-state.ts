import {
  MeshError,
  currentWork,
  decodePayload,
  encodeChecked,
  ofOperation,
  onAbort,
  toMs,
  type Duration,
  type State,
} from "@plexus/core";
import type { z } from "zod";
import { Deadline, type DeadlineOptions } from "../../runtime/deadline.ts";
import {
  ciphertextIn,
  encryptedValue,
  type StoredState,
} from "../../transport/stores/state-record.ts";
import { StateReads, type ReadStateOptions } from "./reads.ts";
import { applyUpdate } from "./newer-fields.ts";
import type { StateParts } from "./parts.ts";
import { RecordedUpdate } from "./recorded-update.ts";
import { cipherOfUpdate, updateOnce, type Updated } from "./update-once.ts";
import type { Attempt, Change, StateWriter } from "./writer.ts";
import type { PersonalKey } from "../../base/personal-key.ts";

/** A key of a shared state, with its value and revision. */
export interface StateEntry<Value> {
  readonly key: string;
  readonly value: Value;
  /** The revision of the write that stored the value. Revisions increase with every write to the state. */
  readonly revision: number;
  /** The `mesh.client` id of the connection that wrote the value. */
  readonly by: string;
}

/** A change of a key. `value` is undefined if the key was removed or has expired. */
export type StateChange<Value> = Omit<StateEntry<Value>, "value"> & {
  readonly value: Value | undefined;
};

/** Options of all writes to a shared state. */
export interface WriteStateOptions extends DeadlineOptions {
  /** The value's time to live, in whole seconds. Only for `memory` storage. Default: the contract's ttl. */
  readonly ttl?: Duration;
  /**
   * A fencing token, such as a lock's. The key remembers the highest token and refuses lower ones with `FENCED`. Writes without a token are
   * not checked.
   */
  readonly fence?: number;
  /** @internal True for an update that a repeated execution may make again. */
  readonly isHarmless?: boolean;
}

/**
 * A key-value store for small values that a mesh's processes share, validated by the contract's schema. Writes of a key, compare-and-swap
 * and strong reads are linearizable; docs/guides/state-and-locks.md gives their costs. Every method rejects with `NOT_CONNECTED` or
 * `TIMEOUT` if the broker does not answer, and with `CANCELED` on abort. After a `TIMEOUT`, a write may or may not have been applied.
 */
export interface SharedState<S extends z.ZodType> {
  /** Reads a key. A `strong` read (default) sees every confirmed write, and an `eventual` read uses this process's copy. */
  get(key: string, options?: ReadStateOptions): Promise<StateEntry<z.output<S>> | undefined>;
  /** Writes a value, regardless of the key's current revision. */
  set(
    key: string,
    value: z.input<S>,
    options?: WriteStateOptions,
  ): Promise<StateEntry<z.output<S>>>;
  /**
   * Writes a value only if the key has this revision, or only if the key is absent for 0. Rejects with `CONFLICT`, whose details give the
   * actual revision, and with `FENCED`.
   */
  compareAndSwap(
    key: string,
    revision: number,
    value: z.input<S>,
    options?: WriteStateOptions,
  ): Promise<StateEntry<z.output<S>>>;
  /**
   * Replaces a key's value with the result of `change`, exactly once even if confirmations are lost. `change` receives undefined for an
   * absent key, and returns undefined to remove it. It is called again after each conflicting write, so it must have no side effects.
   * Stored fields that the schema does not know are kept.
   * @param options In a task or a listener, an update with an `id` takes effect once for that work, even if its process dies.
   */
  update(
    key: string,
    change: (value: z.output<S> | undefined) => z.input<S> | undefined,
    options?: WriteStateOptions & { readonly id?: string },
  ): Promise<StateEntry<z.output<S>> | undefined>;
  /** Removes a key. Resolves with false if the key was absent. */
  remove(key: string, options?: WriteStateOptions): Promise<boolean>;
  /** The keys that have a value. */
  keys(options?: ReadStateOptions): Promise<string[]>;
  /**
   * Calls `listener` with the current value of one key or of all keys, then with every change. Values that are overwritten during a
   * disconnection may be skipped, but the last value is delivered. To stop the watch, call the returned function or abort `signal`.
   */
  watch(
    listener: (change: StateChange<z.output<S>>) => void,
    options?: { readonly key?: string; readonly signal?: AbortSignal },
  ): Promise<() => void>;
}

/** A write that depends on the key's value must be made only once. */
type WriteKind = "once" | "repeatable";

/** One process's access to a shared state. */
export class StateAccess implements SharedState<z.ZodType> {
  readonly #contract: State;
  readonly #parts: StateParts;
  readonly #reads: StateReads;
  readonly #personal: PersonalKey | undefined;

  /** @param personal for a forgettable state, the encryption key of the one state key that this accessor is used for */
  constructor(contract: State, parts: StateParts, personal?: PersonalKey) {
    this.#personal = personal;
    this.#contract = contract;
    this.#parts = parts;
    this.#reads = new StateReads(contract.name, parts);
  }

  async get(key: string, options: ReadStateOptions = {}): Promise<StateEntry<unknown> | undefined> {
    const found = await this.#reads.get(key, options);
    return found?.record.value === undefined ? undefined : this.entry(found);
  }

  async set(
    key: string,
    value: unknown,
    options: WriteStateOptions = {},
  ): Promise<StateEntry<unknown>> {
    this.#assertValidValue(value);
    return this.entry((await this.#update(key, () => value, options, "repeatable"))!.after);
  }

  async compareAndSwap(
    key: string,
    revision: number,
    value: unknown,
    options: WriteStateOptions = {},
  ): Promise<StateEntry<unknown>> {
    const change = this.#change(value, options);
    this.#assertValidValue(value);
    if (!Number.isSafeInteger(revision) || revision < 0) {
      throw new MeshError("INVALID_INPUT", `${revision} is not a revision.`);
    }
    return this.#writing(key, options, "once", async (deadline, writer) => {
      const base = await this.#expect(key, revision, deadline, writer);
      const attempt =
        presentRevision(base) === revision
          ? await writer.put(key, base, change, deadline)
          : ({ kind: "conflict", found: base } as const);
      if (attempt.kind === "stored") return this.entry(attempt.stored);
      throw this.#conflict(key, revision, attempt.found);
    });
  }

  async update(
    key: string,
    change: (value: unknown) => unknown,
    { id, ...options }: WriteStateOptions & { readonly id?: string } = {},
  ): Promise<StateEntry<unknown> | undefined> {
    const [contract, parts, personal] = [this.#contract, this.#parts, this.#personal];
    const work = currentWork();
    const records = id === undefined ? undefined : work.execution?.records;
    const cipher = records && cipherOfUpdate({ contract, parts, personal })?.();
    const recorded =
      records &&
      new RecordedUpdate(parts.writer, records, { state: contract.name, key, id: id! }, cipher);
    const write = (onStart?: (deadline: Deadline) => void) =>
      this.#update(key, change, options, "once", onStart, recorded);
    const entry = (found: StoredState) => this.entry(found);
    const updated = await (options.isHarmless || recorded
      ? write()
      : updateOnce(work, { contract, parts, personal, key, change, entry, write }));
    return updated?.after.record.value === undefined ? undefined : entry(updated.after);
  }

  #update(
    key: string,
    change: (value: unknown) => unknown,
    options: WriteStateOptions,
    kind: WriteKind,
    onStart?: (deadline: Deadline) => void,
    recorded?: RecordedUpdate,
  ): Promise<Updated | undefined> {
    return this.#writing(key, options, kind, async (deadline, writer) => {
      onStart?.(deadline);
      const after = recorded && (await recorded.resume(deadline));
      if (after) return { before: undefined, after };
      let base = this.#parts.replica.get(key) ?? (await writer.read(key, deadline));
      for (let attempt = 1; ; attempt++) {
        // The loop repeats only if another process wrote first.
        let made: Change | undefined;
        let failure: unknown;
        try {
          const parsed = base && this.entry(base).value;
          const value =
            base && kind === "once"
              ? applyUpdate(
                  this.#contract,
                  this.#parts,
                  { stored: this.#stored(base), parsed },
                  change,
                )
              : change(parsed);
          made = this.#change(value, options);
        } catch (error) {
          failure = error;
        }
        if (made !== undefined && (made.value !== undefined || base?.record.value !== undefined)) {
          const outcome: Attempt = await (recorded ?? writer).put(key, base, made, deadline);
          if (outcome.kind === "stored") return { before: base, after: outcome.stored };
          base = outcome.found;
          await writer.backOff(attempt, deadline);
          continue;
        }
        // The update writes nothing, so no conflict could reveal that it was based on a stale value. Confirm the value with a strong read.
        const now = await this.#reads.strong(key, deadline);
        if (now?.revision === base?.revision) {
          if (made === undefined) throw failure;
          return undefined;
        }
        base = now;
      }
    });
  }

  async remove(key: string, options: WriteStateOptions = {}): Promise<boolean> {
    let present = false;
    const note = (value: unknown): undefined => {
      present = value !== undefined;
    };
    await this.#update(key, note, options, "once");
    return present;
  }

  keys(options: ReadStateOptions = {}): Promise<string[]> {
    return this.#reads.keys(options);
  }

  async watch(
    listener: (change: StateChange<unknown>) => void,
    { key, signal }: { readonly key?: string; readonly signal?: AbortSignal } = {},
  ): Promise<() => void> {
    const { replica, log, quorum } = this.#parts;
    using deadline = new Deadline(`State ${this.#contract.name}: watch`, { signal }, quorum);
    await deadline.race(replica.start(deadline.signal));
    const stop = replica.watch((found) => {
      if (key !== undefined && found.record.key !== key) return;
      try {
        listener(this.entry(found));
      } catch (error) {
        log.error({ err: error, state: this.#contract.name }, "a listener of a state failed");
      }
    });
    const ignore = onAbort(signal, stop);
    return () => {
      ignore();
      stop();
    };
  }

  #writing<T>(
    key: string,
    options: WriteStateOptions,
    kind: WriteKind,
    work: (deadline: Deadline, writer: StateWriter) => Promise<T>,
  ): Promise<T> {
    const { writer, quorum } = this.#parts;
    const what = `State ${this.#contract.name}, key ${key}`;
    const caller = currentWork();
    const deadline = new Deadline(
      what,
      options,
      quorum,
      kind === "repeatable" ? undefined : caller,
    );
    const { task } = caller;
    const done = writer.inTurn(key, async () => {
      const owning = task?.checkStall();
      if (owning) await deadline.race(owning);
      const { checking } = this.#parts.store.history;
      if (checking) await deadline.race(checking); // the state's local copy may hold writes that the broker has lost
      deadline.throwIfExpired();
      return work(deadline, writer);
    });
    return done.finally(() => deadline[Symbol.dispose]());
  }

  /** Finds a key's record for a compare-and-swap: either one with the expected revision, or one that certainly has another revision. */
  async #expect(
    key: string,
    revision: number,
    deadline: Deadline,
    writer: StateWriter,
  ): Promise<StoredState | undefined> {
    const known = this.#parts.replica.get(key);
    if (known !== undefined && presentRevision(known) === revision) return known;
    const found = await writer.read(key, deadline);
    const present = presentRevision(found);
    // A higher revision proves a conflict, whichever replica reports it. A lower or missing one may be a stale read.
    if (present === revision || (revision > 0 && present > revision)) return found;
    return this.#reads.strong(key, deadline);
  }

  #change(value: unknown, { ttl, fence }: WriteStateOptions): Change {
    const { name, schema, storage, ttlMs } = this.#contract;
    if (ttl !== undefined && storage === "file") {
      throw new MeshError(
        "INVALID_CONTRACT",
        `State ${name} is on file: only what is in memory (storage: memory) can have a ttl.`,
      );
    }
    if (fence !== undefined && (!Number.isSafeInteger(fence) || fence < 1)) {
      throw new MeshError("INVALID_INPUT", `State ${name}: ${fence} is not a fencing token.`);
    }
    const kept = ttl === undefined ? (ttlMs ?? 0) : toMs(ttl);
    if (value === undefined) return { value, ttlMs: 0, fence };
    const check = (given: unknown): void => {
      const parsed = schema.safeParse(given);
      if (parsed.success) return;
      throw ofOperation(new MeshError("INVALID_INPUT", `State ${name}: ${parsed.error.message}`));
    };
    // Store the unparsed value: readers parse it, and parsing twice would apply the schema's transforms twice.
    const sent = decodePayload(encodeChecked(value, check).slice());
    return {
      value: this.#personal ? encryptedValue(this.#personal, sent) : sent,
      ttlMs: kept,
      fence,
    };
  }

  /** Rejects `undefined` as a value, because it more often comes from a misspelt field than from a wish to remove the key. */
  #assertValidValue(value: unknown): void {
    if (value !== undefined) return;
    const text = `State ${this.#contract.name}: there is no value to write, it is undefined. Use remove() to remove what is there.`;
    throw new MeshError("INVALID_INPUT", text);
  }

  /** A record's value as it was written, decrypted if necessary. */
  #stored({ record }: StoredState): unknown {
    const encrypted = ciphertextIn(record);
    if (encrypted && this.#personal === undefined) {
      const text = `State ${this.#contract.name} has encrypted values: declare it \`forgettable: true\` in this process, too.`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
    const value = encrypted ? this.#personal?.decryptValue(encrypted) : record.value;
    if (value instanceof MeshError) throw value; // see readState()
    return value;
  }

  /** Decrypts a stored record if necessary, and parses its value with the contract's schema. */
  entry(found: StoredState): StateEntry<unknown> {
    const { record, revision } = found;
    const { key, by } = record;
    const value = this.#stored(found);
    if (value === undefined) return { key, value, by, revision };
    const parsed = this.#contract.schema.safeParse(value);
    if (parsed.success) return { key, value: parsed.data, by, revision };
    throw new MeshError(
      "INVALID_OUTPUT",
      `State ${this.#contract.name}, key ${key}: what ${by} has written does not match the schema: ${parsed.error.message}`,
    );
  }

  #conflict(key: string, expected: number, found: StoredState | undefined): MeshError {
    const revision = presentRevision(found);
    const there =
      revision === 0 ? "nothing is there" : `revision ${revision} by ${found!.record.by} is there`;
    return new MeshError(
      "CONFLICT",
      `State ${this.#contract.name}, key ${key}: revision ${expected} was expected, but ${there}.`,
      { details: { revision, ...(revision === 0 ? {} : { by: found!.record.by }) } },
    );
  }
}

/** The revision that users see, which is 0 for an absent or removed key. */
function presentRevision(found: StoredState | undefined): number {
  return found?.record.value === undefined ? 0 : found.revision;
}
