import { escapeKey, keyBucket, onAbort, type State } from "@plexus/core";
import type { z } from "zod";
import type { PersonalKey } from "../../base/personal-key.ts";
import { Deadline, type DeadlineOptions } from "../../runtime/deadline.ts";
import { validateKey } from "../../base/key.ts";
import {
  unlessForgotten,
  type KeyWaitOptions,
  type PersonalKeys,
} from "../../runtime/personal-keys.ts";
import type { StateParts } from "./parts.ts";
import { StateReads, type ReadStateOptions } from "./reads.ts";
import {
  StateAccess,
  type SharedState,
  type StateChange,
  type StateEntry,
  type WriteStateOptions,
} from "./shared-state.ts";
import { ciphertextIn, type StoredState } from "../../transport/stores/state-record.ts";

/** The most changes that may wait for their decryption keys. Beyond that, a watcher gets only the last change of each key. */
const MAX_WAITING = 1_024;

/** A shared state whose values are encrypted, even in this process's copy. A forgotten key reads as absent and refuses writes. */
export class ForgettableState implements SharedState<z.ZodType> {
  readonly #contract: State;
  readonly #parts: StateParts;
  readonly #reads: StateReads;
  readonly #keys: PersonalKeys;
  readonly #bucket: string;

  constructor(contract: State, parts: StateParts, keys: PersonalKeys) {
    this.#contract = contract;
    this.#parts = parts;
    this.#reads = new StateReads(contract.name, parts);
    this.#keys = keys;
    this.#bucket = keyBucket("state", contract.name);
  }

  async get(key: string, options: ReadStateOptions = {}): Promise<StateEntry<unknown> | undefined> {
    const found = await this.#reads.get(key, options);
    if (found?.record.value === undefined) return undefined;
    return (await this.#within(options, (patience) => this.#reader(found, patience)))?.entry(found);
  }

  set(key: string, value: unknown, options?: WriteStateOptions): Promise<StateEntry<unknown>> {
    return this.#write(key, options, (access) => access.set(key, value, options));
  }

  compareAndSwap(
    key: string,
    revision: number,
    value: unknown,
    options?: WriteStateOptions,
  ): Promise<StateEntry<unknown>> {
    return this.#write(key, options, (access) =>
      access.compareAndSwap(key, revision, value, options),
    );
  }

  update(
    key: string,
    change: (value: unknown) => unknown,
    options?: WriteStateOptions,
  ): Promise<StateEntry<unknown> | undefined> {
    return this.#write(key, options, (access) => access.update(key, change, options));
  }

  async remove(key: string, options?: WriteStateOptions): Promise<boolean> {
    const removing = this.#write(key, options, (access) => access.remove(key, options));
    return (await unlessForgotten(removing)) ?? false;
  }

  async keys(options: ReadStateOptions = {}): Promise<string[]> {
    const present: string[] = [];
    for (const key of await this.#reads.keys(options)) {
      const found = this.#parts.replica.get(key);
      if (found === undefined) continue;
      if (await this.#within(options, (patience) => this.#reader(found, patience)))
        present.push(key);
    }
    return present;
  }

  async watch(
    listener: (change: StateChange<unknown>) => void,
    { key, signal }: { readonly key?: string; readonly signal?: AbortSignal } = {},
  ): Promise<() => void> {
    const { replica, log, quorum } = this.#parts;
    const { name: state } = this.#contract;
    using deadline = new Deadline(`State ${state}: watch`, { signal }, quorum);
    await deadline.race(replica.start(deadline.signal));
    /** The state's entries that were last reported to the listener as present, by escaped key. */
    const notified = new Map<string, StoredState>();
    const latest = new Map<string, StoredState>();
    let waiting = 0;
    let stopped = false;
    let notifying = Promise.resolve();
    const notify = async (found: StoredState): Promise<void> => {
      const reader = await this.#reader(found, { untilMs: Infinity, unneeded: () => stopped });
      if (stopped) return;
      const { record, revision } = found;
      const token = escapeKey(record.key);
      if (reader && record.value !== undefined) {
        notified.set(token, found);
        listener(reader.entry(found));
      } else if (notified.delete(token)) {
        listener({ key: record.key, value: undefined, by: record.by, revision });
      }
    };
    const enqueue = (found: StoredState | undefined): void => {
      if (found === undefined || (key !== undefined && found.record.key !== key)) return;
      const { key: own } = found.record;
      const queued = latest.has(own);
      const merged = queued || waiting >= MAX_WAITING;
      if (merged) latest.set(own, found);
      if (queued) return;
      waiting++;
      notifying = notifying
        .then(() => {
          const change = merged ? latest.get(own)! : found;
          if (merged) latest.delete(own);
          waiting--;
          return notify(change);
        })
        .catch((err: unknown) => log.error({ err, state }, "a listener of a state failed"));
    };
    const ends = [
      replica.watch(enqueue),
      this.#keys.onForgotten(this.#bucket, (token) => enqueue(notified.get(token))),
    ];
    const stop = (): void => {
      stopped = true;
      for (const end of ends) end();
    };
    ends.push(onAbort(signal, stop));
    await notifying;
    return stop;
  }

  /** Returns an accessor that can decrypt a record, or undefined if the record's key is forgotten. */
  async #reader(
    { record }: StoredState,
    patience: KeyWaitOptions,
  ): Promise<StateAccess | undefined> {
    if (ciphertextIn(record) === undefined) return this.#access(undefined);
    const token = escapeKey(record.key);
    const personal = await unlessForgotten(this.#keys.getOrThrow(this.#bucket, token, patience));
    return personal && this.#access(personal);
  }

  /**
   * Runs a write once its encryption key is loaded. Writes wait for that in a separate queue, to keep their order. No well-formed state key
   * can have that queue's name.
   */
  async #write<T>(
    key: string,
    options: WriteStateOptions | undefined,
    write: (access: StateAccess) => Promise<T>,
  ): Promise<T> {
    const token = escapeKey(validateKey(key));
    const personal = await this.#within(options ?? {}, (patience) =>
      this.#parts.writer.inTurn(`\ud800${token}`, () =>
        this.#keys.ensure(this.#bucket, token, patience),
      ),
    );
    return write(this.#access(personal));
  }

  async #within<T>(
    options: DeadlineOptions,
    ask: (patience: KeyWaitOptions) => Promise<T>,
  ): Promise<T> {
    using deadline = new Deadline(`State ${this.#contract.name}`, options, this.#parts.quorum);
    return await deadline.race(ask({ unneeded: () => deadline.signal.aborted }));
  }

  #access(personal: PersonalKey | undefined): StateAccess {
    return new StateAccess(this.#contract, this.#parts, personal);
  }
}
