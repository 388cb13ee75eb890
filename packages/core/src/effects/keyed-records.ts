import { MeshError, quote } from "../base/errors.ts";
import type { ReadKey } from "./effect-key.ts";
import { RESERVATION, isReservation, type EffectRecord, type RecordOrigin } from "./record.ts";

/** The record of one effect from an earlier execution. It has no result if the string form has only reserved its id. */
export interface Earlier {
  readonly id: string;
  readonly result: EffectRecord | undefined;
  readonly order: number;
  readonly ranked: number;
}

/** Stands for the enclosing effect of a record without an origin, which may have been any. */
const ANYWHERE = null;

const place = (within: string | null | undefined, name: string, input = ""): string =>
  JSON.stringify([within === undefined ? "" : within, name, input]);

/** Finds the record of a key. That includes a record of the string form, if its name and input identify it. */
export class KeyedRecords {
  /** The position of the next new result in the order of results. */
  nextOrder = 0;
  /** The same for the string form. */
  nextRank = 0;
  readonly #byPlace = new Map<string, Earlier>();
  readonly #ids = new Set<string>();
  /** The places at which the string form has counted calls. No key can say which of their records is its own. */
  readonly #counted = new Set<string>();
  /** The places of the names that the string form has used without an input, and of those that it has used with one. */
  readonly #withoutInput = new Set<string>();
  readonly #withInput = new Set<string>();

  constructor(records: Iterable<EffectRecord>) {
    for (const record of records) {
      if (!isReservation(record.name)) this.#add(record.name, record.origin, record);
      else this.#add(record.name.slice(RESERVATION.length), record.value() as RecordOrigin);
    }
  }

  /** Returns "unknown" if a record of the string form may or may not be this key's. */
  find({ name, input, id }: ReadKey, within: string | undefined): Earlier | "unknown" | undefined {
    if (this.#ids.size === 0) return undefined;
    const isIn = (places: Set<string>, hash?: string): boolean =>
      places.has(place(within, name, hash)) || places.has(place(ANYWHERE, name, hash));
    const isOfOtherForm = isIn(input === undefined ? this.#withInput : this.#withoutInput);
    if (isOfOtherForm || isIn(this.#counted, input)) return "unknown";
    const own =
      this.#byPlace.get(place(within, name, input)) ??
      this.#byPlace.get(place(ANYWHERE, name, input));
    if (own === undefined && this.#ids.has(id)) return "unknown";
    return own;
  }

  #add(id: string, origin: RecordOrigin | undefined, result?: EffectRecord): void {
    const within = origin ? origin.within : ANYWHERE;
    const name = origin ? (origin.name ?? id) : id.replace(/#\d+$/, "");
    const stated = origin?.timeless === undefined ? origin?.input : undefined;
    const [input, repeat] = stated?.split("#") ?? [];
    const here = place(within, name, input);
    const known = this.#byPlace.get(here);
    if (origin?.order === undefined) {
      (input === undefined ? this.#withoutInput : this.#withInput).add(place(within, name));
      const isLaterUse = input === undefined ? origin?.use : repeat;
      if (isLaterUse || (known && known.id !== id)) this.#counted.add(here);
    }
    const order = origin?.order ?? origin?.rank ?? -1;
    const ranked = origin?.ranked ?? origin?.rank ?? 0;
    if (!known?.result) this.#byPlace.set(here, { id, result, order, ranked });
    this.nextRank = Math.max(this.nextRank, (origin?.rank ?? -1) + 1);
    this.#ids.add(id);
    this.nextOrder = Math.max(this.nextOrder, order + 1);
  }
}

export function beganWithoutKeys(name: string): MeshError {
  const text = `This work began under the string name ${quote(name)}, and cannot continue under keys: the name was repeated or its input has changed, so it is unknown which record belongs to which key. Let the work end with its earlier code, or give the key a new name to run the effect again.`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}
