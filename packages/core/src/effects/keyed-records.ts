import { CountedRecords } from "./counted-records.ts";
import { doubtfulEffect } from "./doubtful-effect.ts";
import { repeatedKey, type EffectCall } from "./effect-key.ts";
import { keyOf, storedEffects, type EffectRecord, type StoredEffect } from "./record.ts";
import { RepeatCheck } from "./repeat-check.ts";
import type { KeyUse } from "./used-keys.ts";
import { numberedId, type KeyParts } from "./record-name.ts";

/** Where a call's result is stored, or will be. */
export interface Slot {
  readonly id: string;
  readonly repeat: number;
  readonly result?: EffectRecord | undefined;
  /** The id does not follow from the key, and no record says yet whose it is. */
  needsReservation?: boolean;
}

/** Describes the records that the work has besides its effects. */
export interface OtherRecords {
  /** The names under which the store keeps something other than an effect. */
  readonly occupied?: Iterable<string>;
  /** True if those records show that the work began under 0.9.0 or earlier. */
  readonly isCounted?: boolean;
}

/** Finds the record of each call of one execution, and gives the other calls their ids. */
export class KeyedRecords {
  /** The `order` and `ranked` of the next new result. */
  nextOrder = 0;
  readonly nextRank: number = 0;
  /** The position of each recorded result in the order in which the handler has received them. */
  readonly positions = new Map<string, number>();
  /** Set if the work has begun under the rules of an earlier release. */
  readonly #counted: CountedRecords | undefined;
  readonly #check: RepeatCheck | undefined;
  /** See {@link #slotsOf}. */
  readonly #slots = new Map<string, Map<string | undefined, Slot>>();
  /** The records without an origin, which only their ids identify. */
  readonly #unplaced = new Map<string, EffectRecord | undefined>();
  /** The ids that belong to a call or to something else. */
  readonly #taken: Set<string>;
  /** For each id that was taken: the last number that has been appended to it. */
  readonly #numbers = new Map<string, number>();

  constructor(records: Iterable<EffectRecord>, { occupied, isCounted }: OtherRecords) {
    const effects = storedEffects(records).toSorted(byArrival);
    if (isCounted || effects.some(({ origin }) => origin?.order === undefined)) {
      this.#counted = new CountedRecords(effects);
      this.#check = new RepeatCheck(this.#counted);
    }
    this.#taken = new Set(occupied);
    for (const effect of effects) {
      const { id, origin, result } = effect;
      this.positions.set(id, this.positions.size);
      if (origin === undefined) {
        this.#unplaced.set(id, result);
        continue;
      }
      const key = keyOf(effect);
      const { input, repeat } = key;
      const slots = this.#slotsOf(key, repeat);
      if (!slots.get(input)?.result) slots.set(input, { id, repeat, result });
      this.#taken.add(id);
      this.nextOrder = Math.max(this.nextOrder, (origin.order ?? -1) + 1);
      this.nextRank = Math.max(this.nextRank, (origin.rank ?? -1) + 1);
    }
  }

  /** Throws `INVALID_CONTRACT` for a repeated key, and `DOUBTFUL_EFFECT` for an uncertain match. */
  find(call: EffectCall, use: KeyUse): Slot {
    const slot = this.#find(call, use);
    this.#check?.note(call, slot.id, slot.result !== undefined);
    return slot;
  }

  #find(call: EffectCall, use: KeyUse): Slot {
    if (use.numbered === "all") return this.#slot(call, call.use!);
    if (this.#counted) return this.#byCount(this.#counted, call, use);
    if (use.repeat > 0 || use.numbered === "some") throw repeatedKey("effect", call.key, call.cure);
    return this.#slot(call, 0);
  }

  #byCount(counted: CountedRecords, call: EffectCall, use: KeyUse): Slot {
    const hadNoInput = counted.hadNoInput(call);
    if (call.input === undefined) {
      if (!hadNoInput && counted.hadInput(call)) throw doubtfulEffect(call.name);
      // Only an id could tell the retry of a failed call from the call for the next item.
      if (call.isString && use.followsFailure) throw doubtfulEffect(call.name);
      return this.#repeated(call, use, hadNoInput ? use.use : use.repeat);
    }
    const hasGainedIds = hadNoInput && !counted.hadInput(call);
    if (!hasGainedIds || use.repeat > 0 || this.#slotsOf(call, 0).has(call.input))
      return this.#repeated(call, use, use.repeat);
    const formerly = { ...call, input: undefined };
    if (counted.of(formerly)?.isDoubtful) throw doubtfulEffect(call.name);
    const recorded = this.#slotsOf(call, use.use).get(undefined);
    if (recorded) return { ...recorded, repeat: 0 };
    const isContested = this.#check!.isContested(call, counted.of(formerly), use.use);
    return this.#slot(call, 0, isContested ? call.id : call.name);
  }

  /** Returns the slot of a call in counted work, where a key may be repeated in sequence. */
  #repeated(call: EffectCall, use: KeyUse, repeat: number): Slot {
    const series = this.#counted?.of(call);
    const mayRepeat = call.isString || series?.isRepeated;
    if (use.repeat > 0 && !mayRepeat) throw repeatedKey("effect", call.key, call.cure);
    const isCounting = repeat > 0 || series?.isRepeated;
    if (use.overlaps || (isCounting && series?.isDoubtful)) throw doubtfulEffect(call.name);
    const isNew = !this.#slotsOf(call, repeat).has(call.input);
    if (isNew && this.#check!.isContested(call, series, repeat)) throw doubtfulEffect(call.name);
    return this.#slot(call, repeat);
  }

  /** @param wanted the id that a new effect gets, followed by a number if it is taken */
  #slot(call: EffectCall, repeat: number, wanted = call.isBare ? call.name : call.id): Slot {
    const slots = this.#slotsOf(call, repeat);
    const known = slots.get(call.input);
    if (known) return known;
    const id = this.#freeId(wanted);
    const result = this.#unplaced.get(id);
    const slot = { id, repeat, result, needsReservation: id !== call.id && call.use === undefined };
    slots.set(call.input, slot);
    return slot;
  }

  /** The slots of a name, by the hash of their ids. A replay looks up each step, so the usual case builds no string. */
  #slotsOf({ within, name }: KeyParts, repeat: number): Map<string | undefined, Slot> {
    const isUsual = within === undefined && repeat === 0; // such a name never begins with #
    const group = isUsual ? name : `#${JSON.stringify([within, name, repeat])}`;
    return this.#slots.getOrInsertComputed(group, () => new Map());
  }

  #freeId(wanted: string): string {
    let id = wanted;
    while (this.#taken.has(id)) {
      const number = (this.#numbers.get(wanted) ?? 1) + 1;
      this.#numbers.set(wanted, number);
      id = numberedId(wanted, number);
    }
    this.#taken.add(id);
    return id;
  }
}

function byArrival(a: StoredEffect, b: StoredEffect): number {
  const [first, second] = [arrivalOf(a), arrivalOf(b)];
  return first.rank - second.rank || first.order - second.order;
}

/** A counted result came after the others whose `ranked` is its rank. */
function arrivalOf({ origin = {} }: StoredEffect): { rank: number; order: number } {
  if (origin.rank !== undefined) return { rank: origin.rank, order: Number.MAX_SAFE_INTEGER };
  return { rank: origin.ranked ?? 0, order: origin.order ?? -1 };
}
