import {
  asInTask,
  type EffectRecord,
  type NewEffect,
  type RecordPlace,
  type Scope,
} from "@plexus/core";
import type { EffectRecords } from "./effect-records.ts";
import type { EffectAttempt, Records } from "../../runtime/work-records.ts";
import { logOf } from "../../runtime/handler-context.ts";
import type { Logger } from "../../base/log.ts";

/** The records that all attempts at one piece of work share. */
interface Store {
  readonly records: { readonly services: { readonly runtime: { readonly log: Logger } } };
  readonly work: {
    readonly isUncounted: boolean;
    readonly isInherited?: boolean;
    id(): Promise<string>;
  };
  readonly isUsed: boolean;
  readonly unstored: EffectRecord[];
  hasRecords(): Promise<boolean>;
  open(attempt: EffectAttempt): Promise<EffectRecords | undefined>;
}

/** Reads and writes the records of one attempt at work that is not a task, as a task does. */
export class AttemptRecords implements Records {
  readonly isFirst: boolean;
  readonly #store: Store;
  readonly #scope: Scope;
  readonly #attempt: EffectAttempt;
  #opening: Promise<EffectRecords | undefined> | undefined;
  #loaded: readonly EffectRecord[] | undefined;

  constructor(store: Store, scope: Scope, attempt: EffectAttempt) {
    this.#store = store;
    this.#scope = scope;
    this.#attempt = attempt;
    this.isFirst = !store.isUsed && !store.work.isInherited;
    if (!store.isUsed && !store.work.isUncounted) this.#loaded = [];
  }

  get loaded(): readonly EffectRecord[] | undefined {
    return this.#loaded;
  }

  /** If the read fails, the first effect reads again and gets the error. */
  preload(): Promise<void> | undefined {
    if (this.isFirst) return undefined;
    const load = async (): Promise<void> => {
      if (await this.#store.hasRecords()) this.#loaded = await this.#read();
    };
    return load().catch(() => undefined);
  }

  async write(name: string, value: unknown): Promise<void> {
    const records = await this.#open();
    return records ? records.write(name, value) : this.#remember(name, value);
  }

  /** Opens no records for work that has none. */
  earlier(): readonly EffectRecord[] | Promise<readonly EffectRecord[]> {
    return this.#loaded ?? this.#store.hasRecords().then((has) => (has ? this.#read() : []));
  }

  async keepFirst(name: string, value: unknown): Promise<unknown> {
    const records = await this.#open();
    return records ? records.keepFirst(name, value) : this.#remember(name, value);
  }

  async home(): Promise<RecordPlace[] | undefined> {
    return (await this.#open())?.home();
  }

  warn(text: string): void {
    logOf(this.#scope, this.#store.records.services.runtime.log).warn({}, text);
  }

  async carryOut(effect: NewEffect): Promise<unknown> {
    const records = await this.#open();
    if (this.#scope.canceled) throw this.#scope.canceled;
    if (records) return records.carryOut(effect);
    await effect.prepare?.();
    const value = await effect.run(`${await this.#store.work.id()}:${effect.id}`);
    this.#remember(effect.id, value, effect.finished?.());
    return asInTask(value);
  }

  #remember(name: string, value: unknown, origin?: EffectRecord["origin"]): void {
    const { unstored } = this.#store;
    if (unstored.some((record) => record.name === name)) return; // the first result counts
    const copy = asInTask(value);
    unstored.push({ name, origin, value: () => asInTask(copy) });
  }

  async #read(): Promise<readonly EffectRecord[]> {
    const stored = await (await this.#open())?.earlier();
    return [...this.#store.unstored, ...(stored ?? [])];
  }

  #open(): Promise<EffectRecords | undefined> {
    return (this.#opening ??= this.#store.open(this.#attempt));
  }
}
