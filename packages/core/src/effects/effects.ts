import { MeshError, quote } from "../base/errors.ts";
import { allowUnhandled, paced } from "./abandoned-branches.ts";
import type { EffectOptions } from "./effect-input.ts";
import type { EffectKey, ReadKey } from "./effect-key.ts";
import { readRecord, schemaOption } from "./effect-schema.ts";
import { enclosingEffect, enclosingEffects, type EnclosingEffect } from "./enclosing-effect.ts";
import { KeyedEffects, type KeyedExecution } from "./keyed-effects.ts";
import type { EffectRecord, NewEffect } from "./record.ts";
import type { OtherQueue } from "./result-order.ts";

/** An engine for `effect("name", run)`. */
interface StringForm {
  readonly broken?: MeshError | undefined;
  readonly queue?: OtherQueue;
  readonly nextRank?: number;
  effect<T>(
    name: string,
    run: (key: string) => T | Promise<T>,
    carryOut: (effect: NewEffect) => Promise<unknown>,
    options?: EffectOptions,
  ): Promise<T>;
}

/** Both forms use the same earlier records, the same innermost running effect, and one order of results. */
export type SharedEffects = Pick<Effects, "earlier" | "enclosing" | "keyedQueue">;

/** The storage of one execution, and its engine for the string form. */
interface Execution<Form> extends Pick<KeyedExecution, "earlier" | "copy"> {
  /** Called at the first call without a key. */
  stringForm(effects: SharedEffects): Form;
}

/** The effects of one execution. It passes each call to the engine for its form, and lets effects of the two forms enclose each other. */
export class Effects<Form extends StringForm = StringForm> {
  /** Undefined while the handler has used only keys. */
  startedStringForm: Form | undefined;
  /** Set it when the handler has thrown, and its store refuses new effects. */
  hasFailed = false;
  readonly #execution: Execution<Form>;
  #earlier: ReturnType<KeyedExecution["earlier"]> | undefined;
  #keyed: KeyedEffects | undefined;
  #broken: MeshError | undefined;
  /** Whether each name has been used in a key. */
  readonly #forms = new Map<string, boolean>();
  #refusals = 0;

  constructor(execution: Execution<Form>) {
    this.#execution = execution;
  }

  /** The execution must fail with this error, even if the handler has caught it. */
  get broken(): MeshError | undefined {
    return this.#broken ?? this.startedStringForm?.broken;
  }

  /** The id of the effect with a key whose result has resumed the running code. */
  get waker(): string | undefined {
    return this.#keyed?.order.waker;
  }

  /** Names the calls with a key that have thrown, latest last. */
  get keyedFailures(): readonly string[] {
    return this.#keyed?.failures ?? [];
  }

  get stringForm(): Form {
    return (this.startedStringForm ??= this.#execution.stringForm(this));
  }

  readonly earlier = (): readonly EffectRecord[] | Promise<readonly EffectRecord[]> =>
    (this.#earlier ??= this.#execution.earlier());

  readonly keyedQueue = (): OtherQueue | undefined => this.#keyed?.order;

  readonly enclosing = (): EnclosingEffect | undefined => enclosingEffect(this);

  /** Returns the call's recorded result. Without a record it calls `carryOut`, which runs the effect and stores its result. */
  effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    carryOut: (effect: NewEffect) => Promise<unknown>,
    options?: EffectOptions,
  ): Promise<T> {
    const hasKey = Array.isArray(key);
    const parent = this.enclosing();
    const inside = (effect: NewEffect) =>
      this.#inside({ id: effect.id, effect, hasKey, parent, owner: this }, carryOut);
    if (hasKey) return this.#withKey(key as EffectKey, run, inside, options) as Promise<T>;
    this.claimName(key as string, false);
    if (this.#broken) return this.#throw(this.#broken);
    // The promise is returned as it is, because the string form reads who awaits it.
    return this.stringForm.effect(key as string, run, inside, options);
  }

  /** Takes the key of a node's wait. Throws `INVALID_CONTRACT` if the execution has used it for another wait. */
  claimWait(key: EffectKey): ReadKey {
    return this.#withKeys.claimWait(key, this.enclosing());
  }

  /** Breaks the execution if it uses a name in both forms, because the next one could not tell that from a deploy that has added keys. */
  claimName(name: string, hasKey: boolean, label = name): void {
    if (this.#forms.get(name) === !hasKey) {
      const text = `The name ${quote(label)} is used both in a key and without one. Give all its calls a key, as in [${quote(label)}, item.id].`;
      this.stop(new MeshError("INVALID_CONTRACT", text, { retryable: false }));
    }
    this.#forms.set(name, hasKey);
  }

  /** Breaks the execution. Returns the error to throw. */
  stop(error: MeshError): MeshError {
    allowUnhandled(error);
    return (this.#broken ??= error);
  }

  get #withKeys(): KeyedEffects {
    return (this.#keyed ??= new KeyedEffects({
      earlier: this.earlier,
      copy: (value) => this.#execution.copy(value),
      stop: (error) => this.stop(error),
      stringForm: () => this.startedStringForm,
    }));
  }

  async #withKey(
    key: EffectKey,
    run: (key: string) => unknown,
    carryOut: (effect: NewEffect) => Promise<unknown>,
    options: EffectOptions | undefined,
  ): Promise<unknown> {
    try {
      const schema = schemaOption(key[0], options);
      this.claimName(key[0], true);
      if (this.broken) throw this.broken;
      const parent = this.enclosing();
      const record = await this.#withKeys.effect(key, parent, run, carryOut);
      if (schema === undefined) return record;
      const read = readRecord(key[0], schema, record);
      if ("value" in read) return read.value;
      // An enclosing effect that catches the error must not record its fallback for good.
      for (let outer = parent; outer; outer = outer.parent) outer.suspension = read.misfit;
      throw this.stop(read.misfit);
    } catch (error) {
      return this.#throw(error);
    }
  }

  async #throw(error: unknown): Promise<never> {
    if (!this.hasFailed && !this.broken) throw error;
    return paced(error, ++this.#refusals);
  }

  /** Carries out a new effect, so that the calls of its function know which effect encloses them. */
  #inside(
    running: EnclosingEffect,
    carryOut: (effect: NewEffect) => Promise<unknown>,
  ): Promise<unknown> {
    const { effect } = running;
    const run = async (key: string): Promise<unknown> => {
      if (this.#broken) throw this.#broken;
      const result = await effect.run(key);
      if (running.suspension) throw running.suspension;
      return result;
    };
    return enclosingEffects.run(running, carryOut, { ...effect, run }).then((result) => {
      this.#keyed?.succeeded(effect.id);
      return result;
    });
  }
}
