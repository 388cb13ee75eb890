/** The dates and times in a request, and when they were seen. Times are milliseconds since the epoch. */
export interface Readings {
  readonly texts: readonly string[];
  /** When the candidate's module was loaded, which fixes a time in a constant. */
  readonly loadedAt: number;
  /** When the request was made, shortly after the function in `instructions` was called. */
  readonly askedAt: number;
}

const MONTH = "(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)[a-z]{0,6}";
const WEEKDAY = String.raw`(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun)(?:[a-z]{0,3}day)?\b`;
const CLOCK = String.raw`\d\d?:\d\d(?::\d\d(?:\.\d{1,9})?)?(?:\s?[AaPp][Mm]\b)?`;
const EPOCH = String.raw`\d{13}|\d{10}`;
const DATE = String.raw`\d{4}-\d\d-\d\d|\d\d?[./]\d\d?[./]\d{4}|\d\d? ${MONTH} \d{4}`;
const READING = new RegExp(
  String.raw`(?<!\d)(?:${CLOCK}|${EPOCH}|${DATE})(?!\d)|${MONTH} \d\d?,? \d{4}|${WEEKDAY}`,
  "g",
);
const QUARTER_MS = 15 * 60_000;
const HALF_DAY_MS = 12 * 3_600_000;
/** A turn's instructions are made once, and its last step is asked some model calls later. */
const SLACK_MS = 120_000;

/** Takes the dates and times out of a text. */
export function splitReadings(text: string): { readonly rest: string; readonly texts: string[] } {
  return { rest: text.replaceAll(READING, "\0"), texts: text.match(READING) ?? [] };
}

/** Whether each date or time that differs has moved as the clock has. An edited opening hour or deadline has not. */
export function onlyClockMoved(before: Readings, after: Readings): boolean {
  return before.texts.every((old, at) => {
    const now = after.texts[at]!;
    return (
      old === now ||
      hasMoved(old, now, before.askedAt, after.askedAt) ||
      hasMoved(old, now, before.loadedAt, after.loadedAt)
    );
  });
}

function hasMoved(old: string, now: string, from: number, to: number): boolean {
  const [first, second] = [timeIn(old), timeIn(now)];
  if (first === undefined || second === undefined) return isDayOf(old, from) && isDayOf(now, to);
  // The difference is the same in every time zone, and on a clock of 12 or of 24 hours.
  const drift = Math.abs(second - first - (to - from));
  if (!old.includes(":")) return Math.max(Math.abs(first - from), drift) <= SLACK_MS;
  // Time zones differ by multiples of a quarter of an hour.
  if ((Math.abs(first - from) + SLACK_MS) % QUARTER_MS > 2 * SLACK_MS) return false;
  // The same time of day in the other half of the day is an edit, unless half a day has passed.
  if (first % HALF_DAY_MS === second % HALF_DAY_MS && to - from < HALF_DAY_MS / 2) return false;
  return (drift + SLACK_MS) % HALF_DAY_MS <= 2 * SLACK_MS;
}

/** The milliseconds of a time of day, or of a Unix time. */
function timeIn(text: string): number | undefined {
  if (/^\d+$/.test(text)) return Number(text.padEnd(13, "0"));
  const [, hours, minutes, seconds = "0", fraction = "0"] =
    /^(\d+):(\d+)(?::(\d+)(\.\d+)?)?/.exec(text) ?? [];
  if (hours === undefined) return undefined;
  return (
    (Number(hours) * 3_600 + Number(minutes) * 60 + Number(seconds) + Number(fraction)) * 1_000
  );
}

/** Whether a text names the date or the weekday of a moment, in UTC or in this machine's time zone. */
function isDayOf(text: string, at: number): boolean {
  const given = (text.match(/\d+|[A-Z][a-z]{2}/g) ?? []).map((one) => Number(one) || one);
  return [0, new Date(at).getTimezoneOffset()].some((minutes) => {
    const day = new Date(at - minutes * 60_000);
    const [weekday, date, name, year] = day.toUTCString().split(/,? /);
    if (given.length === 1) return given[0] === weekday;
    const month = given.includes(name!) ? name : day.getUTCMonth() + 1;
    return sorted(given) === sorted([Number(date), month, Number(year)]);
  });
}

function sorted(fields: readonly unknown[]): string {
  return fields.map(String).toSorted().join();
}
