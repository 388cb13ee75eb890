// Counted records identify the repeats of a name only by their order. If a deploy gives some of the
// repeats another name or other ids, those would run again, and the rest would take their numbers.
import type { CountedRecords, Series } from "./counted-records.ts";
import { doubtfulEffect } from "./doubtful-effect.ts";
import type { EffectCall } from "./effect-key.ts";
import { loopEffectOf } from "./record-name.ts";

/** Follows one execution's calls through the counted records, and finds those that leave them. */
export class RepeatCheck {
  readonly #counted: CountedRecords;
  /** The ids of the counted records that a call has matched. */
  readonly #matched = new Set<string>();
  /** For each enclosing effect: whether its first call without a counted record had a new name. */
  readonly #leftByNewName = new Map<string | undefined, boolean>();

  constructor(counted: CountedRecords) {
    this.#counted = counted;
  }

  /**
   * Notes the record of a call. Throws `DOUBTFUL_EFFECT` if the call is about to run although a
   * repeat that has run before it is still unmatched, because the call may be that repeat.
   */
  note(call: EffectCall, id: string, hasResult: boolean): void {
    if (this.#counted.has(id)) return void this.#matched.add(id);
    if (isOwnCall(call)) return;
    const isNewName = !call.isString && !this.#counted.knows(call);
    // 0.9.0 has recorded list keys between its counted records.
    if (isNewName || !hasResult) this.#leftByNewName.getOrInsert(call.within, isNewName);
    if (hasResult) return;
    const skipped = this.#counted.inSequence(call.within).find((one) => this.#isSkipped(one));
    if (skipped) throw doubtfulEffect(skipped.name);
  }

  /**
   * True if the next number of a series may belong to another call. The repeat that was under way
   * has no record, and an earlier call with a new name may be that repeat.
   */
  isContested(call: EffectCall, series: Series | undefined, repeat: number): boolean {
    const isNext = repeat === series?.repeats.size && !isOwnCall(call);
    return isNext && this.#leftByNewName.get(call.within) === true;
  }

  #isSkipped({ isRepeated, repeats }: Series): boolean {
    return isRepeated && repeats.values().some(({ id }) => !this.#matched.has(id));
  }
}

/** Plexus names these calls itself, and a release may add some to a loop. */
function isOwnCall({ name, use, cure }: EffectCall): boolean {
  return use !== undefined || cure !== undefined || loopEffectOf(name) !== undefined;
}
