import { MeshError, quote } from "../base/errors.ts";
import { JOINED, type Call, type Place } from "./execution/calls.ts";
import type { Progress } from "./execution/leads.ts";
import type { Entry } from "./execution/records.ts";

/**
 * Detects that a race had a different winner in this replay: the call was made either without the effect result that triggered the recorded
 * call, or after a result that the recorded call did not wait for.
 */
export function hasOtherWinner(
  entry: Entry,
  call: Call,
  place: Place,
  progress: Progress,
): boolean {
  const { origin, lead } = entry;
  if (!origin?.parallel || origin.postponed || origin.after !== place.after) return false;
  if (origin.woken === JOINED || place.woken === JOINED) return false;
  const { cause } = call;
  if (typeof cause === "string") {
    if (cause === origin.afterFailure || cause === origin.caught) return false;
    return (
      lead !== undefined && !!origin.lead && !lead.caught && !progress.hadBefore(cause, lead.rank)
    );
  }
  return !origin.loose && !progress.hadBefore(origin.woken ?? origin.after ?? "", cause.rank);
}

/** Creates the error for a replay in which the race before an effect had a different winner. */
export function otherWinner(name: string): MeshError {
  const text = `The race before the effect ${quote(name)} has another winner than in an earlier execution, because a timer, plain I/O or a failure takes part in it. Put the whole race into one effect, or each of its branches into an effect that does not throw.`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}
