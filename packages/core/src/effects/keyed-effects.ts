import type { EffectCall } from "./effect-key.ts";
import type { KeyedRecords, Slot } from "./keyed-records.ts";
import { writeName } from "./record-name.ts";
import type { NewEffect, RecordOrigin } from "./record.ts";
import { ResultOrder, type Turn } from "./result-order.ts";
import type { KeyUse } from "./used-keys.ts";

/** The functions with which an execution's store copies and writes values. */
export interface EffectValues {
  /** Copies a result, in its recorded form. */
  copy(value: unknown): unknown;
  /** Stores a record, and resolves when it is durable. Absent if nothing is recorded. */
  write?(name: string, value: unknown): Promise<unknown>;
}

/** A call of `effect` whose record has been looked up. */
export interface FoundCall {
  readonly call: EffectCall;
  readonly use: KeyUse;
  readonly slot: Slot;
  readonly run: (key: string) => unknown;
  readonly carryOut: (effect: NewEffect) => Promise<unknown>;
  turn?: Turn;
}

/** Gets the result of each call, from its record or by running it, and delivers it in order. */
export class KeyedEffects {
  readonly order = new ResultOrder();
  readonly records: KeyedRecords;
  readonly #values: EffectValues;
  #nextPosition: number;
  /** The results of nested effects, by enclosing effect, for a retry of that in this execution. */
  readonly #nested = new Map<string, Map<string, Promise<unknown>>>();

  constructor(records: KeyedRecords, values: EffectValues) {
    this.records = records;
    this.#values = values;
    this.#nextPosition = records.positions.size;
  }

  async result(found: FoundCall): Promise<unknown> {
    let state: KeyUse["state"] = "failed";
    try {
      const result = await this.#result(found);
      state = "done";
      return result;
    } finally {
      await this.order.arrive(found.turn ?? this.#takeTurn(found));
      found.use.state = state;
    }
  }

  async #result(found: FoundCall): Promise<unknown> {
    const { id, result } = found.slot;
    // Let the calls that start together claim their keys first, so that a repeat runs for neither.
    await Promise.resolve();
    if (result) {
      this.#takeTurn(found, this.records.positions.get(id));
      return result.consume ? result.consume() : result.value();
    }
    const { within } = found.call;
    if (within === undefined) return this.#execute(found);
    const siblings = this.#nested.getOrInsertComputed(within, () => new Map());
    try {
      return this.#values.copy(await siblings.getOrInsertComputed(id, () => this.#execute(found)));
    } catch (error) {
      siblings.delete(id);
      throw error;
    }
  }

  async #execute(found: FoundCall): Promise<unknown> {
    const { call, slot, run } = found;
    const result = await found.carryOut({
      id: slot.id,
      prepare: () => (slot.needsReservation ? this.#reserve(found) : undefined),
      run: async (key) => run(key),
      finished: () => {
        this.#takeTurn(found);
        return this.#originOf(found, this.records.nextOrder++);
      },
      owns: (origin) =>
        origin === undefined ||
        (origin.within === call.within && (origin.name ?? slot.id) === call.name),
    });
    this.#nested.delete(slot.id);
    return result;
  }

  /** Stores whose id this is, so that the effect keeps its idempotency key in any order of calls. */
  async #reserve(found: FoundCall): Promise<void> {
    const name = writeName({ kind: "reservation", id: found.slot.id });
    await this.#values.write?.(name, this.#originOf(found, 0));
    found.slot.needsReservation = false;
  }

  #originOf({ call, slot, use: counted }: FoundCall, order: number): RecordOrigin {
    const { name, input, within } = call;
    const { id, repeat } = slot;
    const use = call.use === undefined ? counted.use : repeat;
    const ranked = this.records.nextRank;
    return {
      order,
      ...(ranked > 0 && { ranked }),
      ...(name !== id && { name }),
      ...(input !== undefined && { input }),
      ...(within !== undefined && { within }),
      ...(use > 0 && { use }),
      ...(repeat > 0 && { repeat }),
    };
  }

  #takeTurn(found: FoundCall, order = this.#nextPosition++): Turn {
    return (found.turn = this.order.reserve({ id: found.call.id, order }));
  }
}
