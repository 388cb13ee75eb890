import type { MeshError } from "../base/errors.ts";
import { getOrInsert } from "../base/objects.ts";
import { readKey, repeatedKey, type EffectKey, type ReadKey } from "./effect-key.ts";
import { EffectNames } from "./effect-names.ts";
import type { EnclosingEffect } from "./enclosing-effect.ts";
import { effectBody } from "./handler-start.ts";
import { KeyedRecords, beganWithoutKeys } from "./keyed-records.ts";
import type { EffectRecord, NewEffect, RecordOrigin } from "./record.ts";
import { ResultOrder, type OtherQueue, type Turn } from "./result-order.ts";

/** The services that an execution provides to its effects with keys. */
export interface KeyedExecution {
  /** Returns the records of earlier executions. */
  earlier(): readonly EffectRecord[] | Promise<readonly EffectRecord[]>;
  /** Copies a result, in its recorded form. */
  copy(value: unknown): unknown;
  /** Makes the execution fail with this error, even if the handler catches it. Returns the error to throw. */
  stop(error: MeshError): MeshError;
  /** The engine of the string form, if the handler has used that. */
  stringForm(): { readonly queue?: OtherQueue; readonly nextRank?: number } | undefined;
}

/** One call of `effect` with a key. */
interface Call extends ReadKey {
  readonly within: string | undefined;
  readonly use: number;
  readonly run: (key: string) => unknown;
  readonly carryOut: (effect: NewEffect) => Promise<unknown>;
  turn?: Turn;
}

/** Runs the effects of one execution that have keys. An effect is identified by its key and its enclosing effect, and by nothing else. */
export class KeyedEffects {
  readonly order = new ResultOrder(() => this.#execution.stringForm()?.queue);
  /** One entry for each call that has thrown, latest last: its id and the number of its try. */
  readonly failures: string[] = [];
  readonly #tries = new EffectNames();
  readonly #execution: KeyedExecution;
  #records: KeyedRecords | undefined;
  /** The keys that the handler has used outside any effect. */
  readonly #outermost: Pick<EnclosingEffect, "keys"> = {};
  readonly #parents = new Map<string, string>();
  readonly #uses = new Map<string, number>();
  /** The results of nested effects, by enclosing effect, until that has succeeded. A retry of it in this execution gets them again. */
  readonly #nested = new Map<string, Map<string, Promise<unknown>>>();

  constructor(execution: KeyedExecution) {
    this.#execution = execution;
  }

  /** Returns the result that is recorded for the key. Without a record it calls `carryOut`, which runs the effect and stores its result. */
  async effect(
    key: EffectKey,
    enclosing: EnclosingEffect | undefined,
    run: Call["run"],
    carryOut: Call["carryOut"],
  ): Promise<unknown> {
    const within = enclosing?.id;
    const read = readKey(key, within);
    const keys = ((enclosing ?? this.#outermost).keys ??= new Set());
    // A name may contain the slash that joins a nested key to its enclosing effect.
    const isTaken =
      read.id.includes("/") &&
      getOrInsert(this.#parents, read.id, () => within ?? "") !== (within ?? "");
    if (isTaken || keys.has(read.id)) throw this.#execution.stop(repeatedKey("effect", key));
    keys.add(read.id);
    const call: Call = { ...read, within, use: this.#count(within, read.name), run, carryOut };
    let hasResult = false;
    try {
      const result = await this.#result(call);
      hasResult = true;
      return result;
    } finally {
      await this.order.arrive(call.turn ?? this.#nextTurn(call));
      if (!hasResult && keys.delete(read.id)) this.failures.push(this.#tries.next(read.id));
    }
  }

  /** Takes the key of a wait, which is apart from the keys of effects. */
  claimWait(key: EffectKey, enclosing: EnclosingEffect | undefined): ReadKey {
    const read = readKey(key, enclosing?.id);
    const keys = ((enclosing ?? this.#outermost).keys ??= new Set());
    if (keys.has(`#${read.id}`)) throw this.#execution.stop(repeatedKey("wait", key));
    keys.add(`#${read.id}`);
    return read;
  }

  /** Call it when an effect of either form has its result. */
  succeeded(id: string): void {
    this.#nested.delete(id);
  }

  async #result(call: Call): Promise<unknown> {
    const earlier = await this.#execution.earlier();
    this.#records ??= new KeyedRecords(earlier);
    const found = this.#records.find(call, call.within);
    if (found === "unknown") throw this.#execution.stop(beganWithoutKeys(call.name));
    if (found?.result) {
      call.turn = this.order.reserve({ id: found.id, order: found.order, ranked: found.ranked });
      return found.result.value();
    }
    const id = found?.id ?? call.id;
    if (call.within === undefined) return this.#execute(call, id);
    const siblings = getOrInsert(this.#nested, call.within, () => new Map());
    try {
      return this.#execution.copy(await getOrInsert(siblings, id, () => this.#execute(call, id)));
    } catch (error) {
      siblings.delete(id);
      throw error;
    }
  }

  #execute(call: Call, id: string): Promise<unknown> {
    const { name, input, within, use } = call;
    return call.carryOut({
      id,
      run: (key) => effectBody(() => call.run(key)),
      finished: (): RecordOrigin => {
        const { order, ranked } = this.#nextTurn(call);
        return {
          order,
          ...(ranked > 0 && { ranked }),
          ...(name !== id && { name }),
          ...(input !== undefined && { input }),
          ...(within !== undefined && { within }),
          ...(use > 0 && { use }),
        };
      },
    });
  }

  #nextTurn(call: Call): Turn {
    const order = this.#records ? this.#records.nextOrder++ : 0;
    const ranked = this.#execution.stringForm()?.nextRank ?? this.#records?.nextRank ?? 0;
    return (call.turn = this.order.reserve({ id: call.id, order, ranked }));
  }

  /** Counts the calls of a name. Only the string form reads the count, if a rollback brings back code without keys. */
  #count(within: string | undefined, name: string): number {
    const place = `${within ?? ""}/${name}`;
    const use = this.#uses.get(place) ?? 0;
    this.#uses.set(place, use + 1);
    return use;
  }
}
