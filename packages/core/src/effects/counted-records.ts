// Up to 0.9.0, a handler could repeat a string name, and its records are counted: `charge`,
// `charge#2`. Work that has such records continues by that count where the count is exact, and
// fails with `DOUBTFUL_EFFECT` otherwise.
import { isNumberedName, ranInARow } from "./counted-adapters.ts";
import { keyOf, placeOf, storedEffects } from "./record.ts";
import type { EffectRecord, RecordOrigin, StoredEffect } from "./record.ts";
import { readNumbered, type KeyParts } from "./record-name.ts";

/** The counted records of one key. */
export interface Series {
  readonly name: string;
  readonly within: string | undefined;
  /** The records, by how many calls came before each. */
  readonly repeats: Map<number, StoredEffect>;
  isRepeated: boolean;
  /** Timing or a failure may have decided which call has got which number. */
  isDoubtful: boolean;
}

const DOUBTS = ["parallel", "detached", "begins", "retry", "caught", "afterFailure"] as const;

/** The counted records of one piece of work, by key. */
export class CountedRecords {
  readonly #series = new Map<string, Series>();
  /** The places of the names that have a counted record with an input. */
  readonly #withInput = new Set<string>();
  /** The names of effects that have begun at an unknown place. */
  readonly #unplaced = new Set<string>();
  readonly #ids = new Set<string>();
  /** The places of the names that the earlier release has certainly used. */
  readonly #names = new Set<string>();
  /** The series without a sign of parallel calls or caught failures, by enclosing effect. */
  readonly #inSequence = new Map<string | undefined, Series[]>();

  constructor(effects: readonly StoredEffect[]) {
    const ids = new Set(effects.map(({ id }) => id));
    const lastRank = effects.reduce((last, { origin }) => Math.max(last, origin?.rank ?? -1), -1);
    for (const effect of effects) {
      const { id, origin } = effect;
      if (origin?.order === undefined) this.#ids.add(id);
      if (origin?.order === undefined || (origin.ranked ?? 0) <= lastRank)
        this.#names.add(placeOf({ ...keyOf(effect), input: undefined }));
      if (origin?.order !== undefined) continue;
      if (origin === undefined) this.#unplaced.add(readNumbered(id).id);
      else this.#add(effect, origin);
      // An effect without a result is known only through the effects inside it.
      if (origin?.within !== undefined && !ids.has(origin.within))
        this.#unplaced.add(origin.within);
    }
    for (const series of this.#series.values()) {
      if (series.isDoubtful) continue;
      const records = [...series.repeats.values()];
      if (isNumberedName(series.name)) continue;
      if (records.some(hasDoubt))
        series.isDoubtful = records.length === 1 || !ranInARow(series.name, records, effects);
      else this.#inSequence.getOrInsert(series.within, []).push(series);
    }
  }

  /** A repeated name whose records cannot be given to its calls by their count. */
  get ambiguousName(): string | undefined {
    return [...this.#series.values()].find(({ isRepeated, isDoubtful }) => isRepeated && isDoubtful)
      ?.name;
  }

  of(key: KeyParts): Series | undefined {
    return this.#series.get(placeOf(key));
  }

  has(id: string): boolean {
    return this.#ids.has(id);
  }

  /** Whether the earlier release has recorded the key's name, with any ids. */
  knows(key: KeyParts): boolean {
    return this.#names.has(placeOf({ ...key, input: undefined })) || this.#unplaced.has(key.name);
  }

  inSequence(within: string | undefined): readonly Series[] {
    return this.#inSequence.get(within) ?? [];
  }

  /** Whether the key's name was called as a string without an input. */
  hadNoInput(key: KeyParts): boolean {
    return this.of({ ...key, input: undefined }) !== undefined || this.#unplaced.has(key.name);
  }

  hadInput(key: KeyParts): boolean {
    return this.#withInput.has(placeOf({ ...key, input: undefined }));
  }

  #add(effect: StoredEffect, origin: RecordOrigin): void {
    const { repeat, ...key } = keyOf(effect);
    const series = this.#series.getOrInsertComputed(placeOf(key), () => ({
      name: key.name,
      within: key.within,
      repeats: new Map<number, StoredEffect>(),
      isRepeated: false,
      isDoubtful: false,
    }));
    if (key.input !== undefined) this.#withInput.add(placeOf({ ...key, input: undefined }));
    const isTwin = series.repeats.has(repeat);
    const hasSiblings = key.input === undefined && (origin.batch ?? 1) > 1;
    if (repeat > 0 || isTwin || hasSiblings) series.isRepeated = true;
    if (isTwin) series.isDoubtful = true;
    series.repeats.set(repeat, effect);
  }
}

function hasDoubt({ origin }: StoredEffect): boolean {
  return DOUBTS.some((flag) => origin?.[flag] !== undefined);
}

/** Returns the name of an effect for which work must fail before its handler starts. */
export function ambiguousName(records: Iterable<EffectRecord>): string | undefined {
  return new CountedRecords(storedEffects(records)).ambiguousName;
}
