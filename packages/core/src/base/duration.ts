import { MeshError, quote } from "./errors.ts";

/** A length of time: a number of milliseconds, or a string such as `"250ms"`, `"5s"`, `"1.5m"`, `"2h"`, `"1d"`. */
export type Duration = number | `${number}${"ms" | "s" | "m" | "h" | "d"}`;

const UNIT_MS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 } as const;
/** The longest delay that a timer supports, in ms. A timer with a longer delay fires at once. */
export const MAX_TIMER_MS = 2 ** 31 - 1;
/** Caps durations, so that deadlines in microseconds and TTLs in nanoseconds stay numbers that other programs can read. */
const MAX_MS = 36_500 * UNIT_MS.d;
let last = { text: "0s", ms: 0 }; // caches the last result, as successive calls use the same timeout
const PATTERN = /^(\d+(?:\.\d+)?)(ms|s|m|h|d)$/;

/**
 * Converts a duration such as `"5s"` to milliseconds, capped at a hundred years. Throws `INVALID_CONTRACT` for a duration that
 * is negative, not finite or unreadable.
 */
export function toMs(duration: Duration): number {
  if (typeof duration === "number") {
    if (Number.isFinite(duration) && duration >= 0) return Math.min(duration, MAX_MS);
  } else if (typeof duration === "string") {
    if (duration === last.text) return last.ms;
    const match = PATTERN.exec(duration);
    const ms = match ? Number(match[1]) * UNIT_MS[match[2] as keyof typeof UNIT_MS] : Infinity;
    if (ms < Infinity) return (last = { text: duration, ms: Math.min(ms, MAX_MS) }).ms;
  }
  throw new MeshError(
    "INVALID_CONTRACT",
    `${quote(duration)} is not a duration: use milliseconds or "250ms", "5s", "2m", "1h", "1d".`,
  );
}

/** Like {@link toMs}, but capped at the longest delay that a timer supports, about 24 days. */
export function toTimerMs(duration: Duration): number {
  return Math.min(toMs(duration), MAX_TIMER_MS);
}
