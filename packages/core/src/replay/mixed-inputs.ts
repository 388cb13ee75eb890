import { MeshError, quote } from "../base/errors.ts";
import { getOrInsert } from "../base/objects.ts";
import { hasStatedInput, type Active } from "./execution/active-effect.ts";
import { placeOf } from "./execution/calls.ts";
import { nameKey, type Entry, type Records } from "./execution/records.ts";

/**
 * After a deploy has added or removed an input, a call takes the record of its count. That is unsafe if the handler uses one name
 * both with and without an input, because a changed list of inputs shifts the count.
 */
export class MixedInputs {
  readonly #records: Records;
  readonly #stated = new Set<string>();
  readonly #hasMixedRecords = new Map<string, boolean>();

  constructor(records: Records) {
    this.#records = records;
  }

  arrive(active: Active): void {
    if (hasStatedInput(active)) this.#stated.add(keyOf(active));
  }

  /** Whether a call has no input, although an earlier call of its name has stated one. */
  lacksInput(active: Active): boolean {
    return !active.input && this.#stated.size > 0 && this.#stated.has(keyOf(active));
  }

  /** The error for a call that must not take a record, because only one of the two has an input. */
  refusal(active: Active, { origin }: Entry): MeshError | undefined {
    const differs = origin?.input ? !active.input : hasStatedInput(active);
    if (!differs || !(this.lacksInput(active) || this.#wasMixed(active))) return undefined;
    return new MeshError("INVALID_CONTRACT", describeMix(active.name));
  }

  /** Whether a result without an input was recorded after one with an input. An added input leaves the opposite order. */
  #wasMixed(active: Active): boolean {
    return getOrInsert(this.#hasMixedRecords, keyOf(active), () => {
      let [firstWith, lastWithout] = [Infinity, -1];
      for (const { origin } of this.#records.named(active.name, placeOf(active.call))) {
        if (origin?.rank === undefined) continue;
        if (origin.input) firstWith = Math.min(firstWith, origin.rank);
        else lastWithout = Math.max(lastWithout, origin.rank);
      }
      return firstWith < lastWithout;
    });
  }
}

const keyOf = ({ name, call }: Active): string => nameKey(name, placeOf(call));

export function describeMix(name: string): string {
  return `The effect ${quote(name)} is used both with and without an input, so a replay cannot tell its records apart after a change of the items or the code. Give every call an input. Work that has begun needs its earlier items and code.`;
}
