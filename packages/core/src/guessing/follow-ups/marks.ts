import { fingerprint } from "../../wire/fingerprint.ts";
import type { FollowUpCall } from "../../effects/follow-up-records.ts";
import { outermostCall } from "../../effects/handler-start.ts";

/** The hashes by which a later execution recognizes a follow-up among those to the same target. */
export interface Marks {
  readonly value: string;
  /** The value without its timestamps. */
  readonly timeless: string;
  /** The calls that led to the follow-up, and the content of their source files. */
  readonly site: string;
  /** The terms of a submission. An intent of 0.5.0 has none, and so fits a submission with any. */
  readonly tenant?: string;
  readonly start?: string;
}

const MAX_FRAMES = 64;
const ISO_TIME = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?/g;
/** Numbers in this range are taken for results of `Date.now()`: the years 2020 to 2096. */
const [FIRST_MS, LAST_MS] = [1.6e12, 4e12];

/** Returns the marks of a follow-up that the running code is sending. */
export function marksOf({ value, print, terms }: FollowUpCall): Marks {
  const timeless = print && fingerprint(withoutTimes(value));
  return { value: print, timeless, site: callSite(), ...terms };
}

/** 2 for equal values, 1 for values that differ only in timestamps, otherwise 0. Another `delay` or `at` counts as another value. */
export function likeness(one: Marks, other: Marks): number {
  if (other.start !== undefined && other.start !== one.start) return 0;
  return Number(one.value === other.value) + Number(one.timeless === other.timeless);
}

function withoutTimes(value: unknown): unknown {
  if (typeof value === "string") return value.replaceAll(ISO_TIME, "");
  if (typeof value === "number") return value > FIRST_MS && value < LAST_MS ? FIRST_MS : value;
  if (value instanceof Date) return FIRST_MS;
  if (Array.isArray(value)) return value.map(withoutTimes);
  if (value?.constructor !== Object) return value;
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, withoutTimes(one)]));
}

/**
 * Hashes V8's async stack trace up to the handler, with the indexes in `Promise.all` (https://v8.dev/docs/stack-trace-api). A file counts
 * by its content: its path may differ between hosts, and after an edit a position may belong to another call.
 */
function callSite(): string {
  // oxlint-disable-next-line typescript/unbound-method -- it is only put back
  const { prepareStackTrace, stackTraceLimit } = Error;
  const holder: { stack?: string } = {};
  try {
    Error.stackTraceLimit = MAX_FRAMES;
    Error.prepareStackTrace = (_, frames) => {
      const end = frames.findIndex((frame) => frame.getFunctionName() === outermostCall.name);
      return frames
        .slice(0, end < 0 ? undefined : end)
        .filter((frame) => !frame.getFileName()?.startsWith("node:"))
        .map(
          (frame) => frame.getPromiseIndex() ?? `${frame.getScriptHash()}:${frame.getPosition()}`,
        )
        .join();
    };
    Error.captureStackTrace(holder, marksOf);
    return fingerprint(holder.stack);
  } finally {
    Error.prepareStackTrace = prepareStackTrace;
    Error.stackTraceLimit = stackTraceLimit;
  }
}
