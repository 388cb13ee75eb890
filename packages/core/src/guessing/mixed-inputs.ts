import { quote } from "../base/errors.ts";
import { hasStatedInput, type Active } from "./execution/active-effect.ts";
import { nameKey, type Entry, type Records } from "./execution/records.ts";
import { keyFor } from "./repeated-names.ts";

/** Whether a call has no input, although an earlier call of its name has stated one. */
export function dropsInput({ input, afterInput }: Active): boolean {
  return afterInput && input === undefined;
}

/**
 * After a deploy has added or removed an input, a call takes the record of its count. That may be another call's if one execution uses
 * the name both with and without an input, because a changed list of inputs shifts the count.
 */
export function isMixUp(active: Active, { origin }: Entry, records: Records): boolean {
  if (!origin?.input) return origin?.dropsInput === true && hasStatedInput(active);
  if (active.input) return false;
  return active.afterInput || records.mixedNames.has(nameKey(active.name, origin));
}

export function describeMix(name: string): string {
  return `The effect ${quote(name)} is used both with and without an input, so a replay cannot tell its records apart after a change of the items or the code. Let unfinished work end with its original items and code, and then give each call a key: ${keyFor(name)}.`;
}
