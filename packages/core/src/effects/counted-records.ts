// Up to 0.9.0, a handler could repeat a string name, and its records are counted: `charge`,
// `charge#2`. Work that has such records continues by that count where the count is exact, and is
// parked otherwise.
import { MeshError, quote } from "../base/errors.ts";
import { isNumberedName, ranInARow } from "./counted-adapters.ts";
import { keyOf, placeOf, storedEffects } from "./record.ts";
import type { EffectRecord, RecordOrigin, StoredEffect } from "./record.ts";
import { readNumbered, type KeyParts } from "./record-name.ts";

/** The counted records of one key. */
export interface Series {
  readonly name: string;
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

  constructor(effects: readonly StoredEffect[]) {
    const ids = new Set(effects.map(({ id }) => id));
    for (const effect of effects) {
      const { id, origin } = effect;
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
      if (!records.some(hasDoubt) || isNumberedName(series.name)) continue;
      series.isDoubtful = records.length === 1 || !ranInARow(series.name, records, effects);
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

/** Returns the name of an effect for which work must be parked before its handler starts. */
export function ambiguousName(records: Iterable<EffectRecord>): string | undefined {
  return new CountedRecords(storedEffects(records)).ambiguousName;
}

class Parked extends MeshError {}

/** The error of an execution whose work must wait for the release that began it. */
export function parked(name: string): MeshError {
  const text = `This work began under Plexus 0.9.0 or earlier, and it is unknown which record of ${quote(name)} belongs to which call. It waits for a host of 0.9.0 with the earlier code.`;
  return new Parked("CONFLICT", text, { retryable: true, details: { parked: name } });
}

/** True for an error of {@link parked} in this process, and not for a copy from a child task. */
export function isParked(error: unknown): error is MeshError & { details: { parked: string } } {
  return error instanceof Parked;
}
