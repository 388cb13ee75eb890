import {
  BoundedMap,
  MeshError,
  awsCronAdvice,
  didYouMean,
  parseTime,
  quote,
  toMs,
  type Duration,
} from "@plexus/core";
import { Cron } from "croner";
import type { ScheduleTimes, Timing } from "./schedule.ts";

const SECOND_MS = 1_000;
const MAX_PARSED = 2_048;
const UNITS = { d: 86_400_000, h: 3_600_000, m: 60_000, s: SECOND_MS, ms: 1 };
const parsed = new BoundedMap<string, Cron>(MAX_PARSED);

export function invalid(text: string): MeshError {
  return new MeshError("INVALID_INPUT", text);
}

/** Validates and normalizes a schedule's timing options. Throws `INVALID_INPUT`. */
export function timingOf({ cron, timeZone, every, at }: ScheduleTimes): Timing {
  if ([cron, every, at].filter((one) => one !== undefined).length !== 1)
    throw invalid("A schedule needs exactly one of cron, every and at.");
  if (cron !== undefined) return { cron: expression(cron), timeZone: zone(timeZone ?? "UTC") };
  if (timeZone !== undefined) throw invalid("Only a cron expression takes a time zone.");
  if (every !== undefined) return { everyMs: secondOrMore("every", every) };
  const time = new Date(typeof at === "string" ? parseTime(at) : at!).getTime();
  if (Number.isNaN(time)) throw invalid(`at is a time, not ${quote(at)}.`);
  return { at: time };
}

export function secondOrMore(option: string, duration: Duration): number {
  const ms = Math.round(toMs(duration));
  if (ms < SECOND_MS) throw invalid(`${option} is at least "1s", not ${ms} ms.`);
  return ms;
}

/** Returns the first firing time later than `after`, or undefined if there is none. @param origin the start of fixed intervals */
export function timeAfter(when: Timing, after: number, origin = after): number | undefined {
  if ("at" in when) return when.at > after ? when.at : undefined;
  if ("cron" in when) return cronOf(when.cron, when.timeZone).nextRun(new Date(after))?.getTime();
  return origin + (Math.floor((after - origin) / when.everyMs) + 1) * when.everyMs;
}

/** Returns up to `count` firing times, starting with `first`. */
export function timesFrom(when: Timing, first: number | undefined, count: number): number[] {
  const times: number[] = [];
  for (let time = first; time !== undefined; time = timeAfter(when, time)) {
    if (times.push(time) >= count) break;
  }
  return times;
}

/** Returns the last firing time between `first` and `limit`. Uses bisection, because an outage may have missed millions. */
export function lastTime(when: Timing, first: number, limit: number): number {
  let [last, bound] = [first, limit];
  while ((timeAfter(when, last) ?? Infinity) <= bound) {
    const middle = Math.floor((last + bound) / 2);
    const later = timeAfter(when, middle, first) ?? Infinity;
    if (later <= bound) last = later;
    else bound = middle;
  }
  return last;
}

export function inWords(when: Timing): string {
  if ("cron" in when) return `${when.cron} (${when.timeZone})`;
  if ("at" in when) return "once";
  const [unit, ms] = Object.entries(UNITS).find(([, one]) => when.everyMs % one === 0)!;
  return `every ${when.everyMs / ms}${unit}`;
}

function cronOf(cron: string, timezone: string): Cron {
  const parse = () => new Cron(cron, timezone === "UTC" ? { utcOffset: 0 } : { timezone });
  return parsed.getOrInsertComputed(`${timezone} ${cron}`, parse);
}

function expression(given: string): string {
  const form =
    (typeof given === "string" && awsCronAdvice(given)) ||
    'Write [second] minute hour day month weekday, such as "0 8 * * MON-FRI".';
  // Check the characters first, because the cron library would parse text with a colon as a date.
  if (typeof given !== "string" || !/^[\w\s*/,?#@+-]{1,500}$/.test(given))
    throw invalid(`${quote(given)} is no cron expression. ${form}`);
  const cron = given.trim().replaceAll(/\s+/g, " ");
  try {
    cronOf(cron, "UTC").nextRun();
    return cron;
  } catch (error) {
    const why = (error as Error).message.replaceAll(/^Cron\w*: |\.$/g, "");
    throw invalid(`${quote(given)} is no cron expression: ${why}. ${form}`);
  }
}

function zone(timeZone: string): string {
  try {
    Intl.DateTimeFormat("en", { timeZone });
    return timeZone;
  } catch {
    const near =
      typeof timeZone === "string" && didYouMean(timeZone, Intl.supportedValuesOf("timeZone"));
    throw invalid(
      `There is no time zone ${quote(timeZone)}.${near || " Name one like Europe/Berlin."}`,
    );
  }
}
