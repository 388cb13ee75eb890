import type { z } from "zod";
import { currentWork } from "../base/ambient/work.ts";
import type { MeshError } from "../base/errors.ts";
import { allowUnhandled, paced } from "./abandoned-branches.ts";
import {
  readCall,
  readKey,
  repeatedKey,
  type EffectCall,
  type EffectKey,
  type EffectOptions,
  type ReadKey,
} from "./effect-key.ts";
import { readRecord } from "./effect-schema.ts";
import type { EnclosingEffect } from "./enclosing-effect.ts";
import { KeyedEffects, type EffectValues } from "./keyed-effects.ts";
import { KeyedRecords, type OtherRecords, type Slot } from "./keyed-records.ts";
import type { EffectRecord, NewEffect } from "./record.ts";
import { UsedKeys, type KeyUse } from "./used-keys.ts";
import { asRecorded } from "../wire/recorded.ts";

/** The records of one piece of work, as one of its executions sees them. */
export interface EffectStore extends EffectValues, OtherRecords {
  /** Returns the records of earlier executions. It is called once. */
  earlier(): readonly EffectRecord[] | Promise<readonly EffectRecord[]>;
  /** Replaces `readKey`, so that the executions of one piece of work can share a cache. */
  readonly readKey?: typeof readKey;
}

type CarryOut = (effect: NewEffect) => Promise<unknown>;

/** The effects of one execution. Its key and its enclosing effect identify each of them. */
export class Effects {
  /** The execution must end with this error, even if the handler has caught it. */
  broken: MeshError | undefined;
  /** Set it when the handler has thrown, and its store refuses new effects. */
  hasFailed = false;
  readonly #store: EffectStore;
  readonly #outermost = new UsedKeys();
  #keyed: KeyedEffects | undefined;
  #loading: Promise<KeyedEffects> | undefined;
  #refusals = 0;

  constructor(store: EffectStore) {
    this.#store = store;
  }

  /** The id of the effect whose result has resumed the running code. */
  get waker(): string | undefined {
    return this.#keyed?.order.waker;
  }

  enclosing(): EnclosingEffect | undefined {
    const { effect } = currentWork();
    return effect?.owner === this ? effect : undefined;
  }

  /** The idempotency keys of this execution's effects around the running code, innermost first. */
  get runningKeys(): string[] {
    const keys = [];
    for (let one = currentWork().effect; one; one = one.outer)
      if (one.owner === this && one.key !== undefined) keys.push(one.key);
    return keys;
  }

  /**
   * Returns the call's recorded result.
   * @param carryOut runs an effect that has no record, and stores its result
   */
  async effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    carryOut: CarryOut,
    options?: EffectOptions,
  ): Promise<T> {
    const outer = currentWork().effect;
    const parent = outer?.owner === this ? outer : undefined;
    try {
      const call = readCall(key, options, parent, this.#store.readKey);
      const loaded = this.#keyed ?? this.#load();
      const keyed = loaded instanceof Promise ? await loaded : loaded;
      this.#assertSound();
      const use = this.#keysOf(parent).add(call);
      const slot = this.#find(keyed.records, call, use);
      const running = { id: slot.id, isBare: call.isBare, parent, outer, owner: this };
      const inside = (effect: NewEffect) => this.#inside(running, effect, carryOut);
      const record = await keyed.result({ call, use, slot, run, carryOut: inside });
      this.#assertSound();
      return (call.schema ? this.#parse(call.name, call.schema, record) : record) as T;
    } catch (error) {
      // An enclosing effect that catches the error must not record its fallback for good.
      if (this.broken && error === this.broken)
        for (let one = parent; one; one = one.parent) one.suspension = this.broken;
      if (!this.hasFailed && !this.broken) throw error;
      return paced(error, ++this.#refusals);
    }
  }

  /** Takes the key of a node's wait. Throws `INVALID_CONTRACT` if another wait has used it. */
  claimWait(key: EffectKey): ReadKey {
    const parent = this.enclosing();
    const read = (this.#store.readKey ?? readKey)(key, parent?.id);
    if (!this.#keysOf(parent).addWait(read)) throw this.stop(repeatedKey("wait", key));
    return read;
  }

  /** Breaks the execution, and leaves the effects around the caller unrecorded. Throw the result. */
  stop(error: MeshError): MeshError {
    allowUnhandled(error);
    this.broken ??= error;
    for (let outer = this.enclosing(); outer; outer = outer.parent) outer.suspension = this.broken;
    return this.broken;
  }

  #assertSound(): void {
    if (this.broken) throw this.broken;
  }

  #keysOf(parent: EnclosingEffect | undefined): UsedKeys {
    return parent ? (parent.keys ??= new UsedKeys()) : this.#outermost;
  }

  #load(): KeyedEffects | Promise<KeyedEffects> {
    if (this.#loading) return this.#loading;
    const store = this.#store;
    const start = (records: readonly EffectRecord[]) =>
      (this.#keyed = new KeyedEffects(new KeyedRecords(records, store), store));
    const earlier = store.earlier();
    return earlier instanceof Promise ? (this.#loading = earlier.then(start)) : start(earlier);
  }

  #find(records: KeyedRecords, call: EffectCall, use: KeyUse): Slot {
    try {
      return records.find(call, use);
    } catch (error) {
      throw this.stop(error as MeshError);
    }
  }

  #parse(name: string, schema: z.ZodType, record: unknown): unknown {
    const read = readRecord(name, schema, record);
    if ("misfit" in read) throw this.stop(read.misfit);
    return read.value;
  }

  /** Carries out a new effect, so that the calls of its function know which effect encloses them. */
  #inside(running: EnclosingEffect, effect: NewEffect, carryOut: CarryOut): Promise<unknown> {
    const work = currentWork();
    const run = async (key: string): Promise<unknown> => {
      this.#assertSound();
      running.key = key;
      const result = await effect.run(key);
      if (running.suspension) throw running.suspension;
      work.noteProgress();
      return result;
    };
    return work.with({ effect: running }).run(carryOut, { ...effect, run });
  }
}

/** Creates the effects of one execution of work that has records. */
export function recordedEffects(store: Required<Pick<EffectStore, "earlier" | "write">>): Effects {
  return new Effects({
    earlier: () => store.earlier(),
    write: (name, value) => store.write(name, value),
    copy: asRecorded,
  });
}
