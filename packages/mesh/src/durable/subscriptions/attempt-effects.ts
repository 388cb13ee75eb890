import {
  asInTask,
  recordedEffects,
  type EffectKey,
  type EffectOptions,
  type EffectRecord,
  type Effects,
  type MeshError,
  type NewEffect,
  type RecordPlace,
} from "@plexus/core";
import type { Sender } from "../../runtime/sends/kept-sends.ts";
import type { EffectAttempt, EffectScope, ScopeEffects } from "../../runtime/sends/work-effects.ts";
import { EffectGate } from "../ownership/effect-gate.ts";
import type { EffectRecords } from "../workers/effect-records.ts";

/** The records that all attempts at one piece of work share. */
interface Store {
  readonly records: object;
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

/** Runs and records the effects of one attempt at work that is not a task, as a task does. */
export class AttemptEffects implements ScopeEffects {
  readonly gate = new EffectGate();
  readonly #store: Store;
  readonly #scope: EffectScope;
  readonly #attempt: EffectAttempt;
  /** True if no earlier attempt is known. */
  readonly #isFirst: boolean;
  #opening: Promise<EffectRecords | undefined> | undefined;
  #loaded: readonly EffectRecord[] | undefined;
  #effects: Effects | undefined;

  constructor(store: Store, scope: EffectScope, attempt: EffectAttempt) {
    this.#store = store;
    this.#scope = scope;
    this.#attempt = attempt;
    this.#isFirst = !store.isUsed && !store.work.isInherited;
    if (!store.isUsed && !store.work.isUncounted) this.#loaded = [];
  }

  get broken(): MeshError | undefined {
    return this.#effects?.broken;
  }

  get runningKeys(): string[] {
    return this.#effects?.runningKeys ?? [];
  }

  get loaded(): readonly EffectRecord[] | undefined {
    return this.#loaded;
  }

  /** If the read fails, the first effect reads again and gets the error. */
  load(): Promise<void> | undefined {
    const store = this.#store;
    if (this.#isFirst) return undefined;
    const load = async (): Promise<void> => {
      if (await store.hasRecords()) this.#loaded = await this.#read();
    };
    return load().catch(nothing);
  }

  threw(): void {
    if (this.#attempt.isLast) return;
    if (this.#effects) this.#effects.hasFailed = true;
    this.gate.yieldToRetry();
  }

  effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    const isNested = this.runningKeys.length > 0;
    const carryOut = (one: NewEffect) =>
      this.gate.pass(nothing, () => this.#carryOut(one), isNested);
    return this.#keyed().effect(key, run, carryOut, options);
  }

  asSender(): Sender {
    return {
      earlier: () => this.#loaded ?? (this.#isFirst ? [] : this.earlier()),
      keepFirst: (name, value) => this.keepFirst(name, value),
      warn: (text) => this.warn(text),
      stop: (error) => this.#keyed().stop(error),
      waiver: "retry",
      isAutomatic: this.#attempt.isAutomatic,
    };
  }

  #keyed(): Effects {
    return (this.#effects ??= recordedEffects({
      earlier: () => this.#loaded ?? this.#read(),
      write: async (id, value) => {
        const records = await this.#open();
        return records ? records.write(id, value) : this.#remember(id, value);
      },
    }));
  }

  /** Unlike an effect, this opens no records for work that has none. */
  async earlier(): Promise<readonly EffectRecord[]> {
    return this.#loaded ?? ((await this.#store.hasRecords()) ? this.#read() : []);
  }

  async keepFirst(name: string, value: unknown): Promise<unknown> {
    const records = await this.#open();
    return records ? records.keepFirst(name, value) : this.#remember(name, value);
  }

  async home(): Promise<RecordPlace[] | undefined> {
    return (await this.#open())?.home();
  }

  warn(text: string): void {
    this.#scope.log.warn({}, text);
  }

  async #carryOut(effect: NewEffect): Promise<unknown> {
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

function nothing(): undefined {
  return undefined;
}
