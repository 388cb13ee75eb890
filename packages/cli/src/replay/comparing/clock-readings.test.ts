import { expect, it } from "vitest";
import { onlyClockMoved, splitReadings } from "./clock-readings.ts";

const START = Date.parse("2030-01-31T23:50:07.123Z");

const at = (ms: number) => ({ loadedAt: START + ms, askedAt: START + ms });

function isSame(old: string, now: string, laterMs: number): boolean {
  const [before, after] = [splitReadings(old), splitReadings(now)];
  return (
    before.rest === after.rest &&
    onlyClockMoved({ ...before, ...at(0) }, { ...after, ...at(laterMs) })
  );
}

const utc = { timeZone: "UTC" };
const FORMS: ((now: Date) => string)[] = [
  (now) => now.toISOString(),
  (now) => now.toUTCString(),
  (now) => now.toString(),
  (now) => String(now.getTime()),
  (now) => now.toLocaleString("en-US", utc),
  (now) => now.toLocaleString("de-DE", utc),
  (now) => now.toLocaleString("en-US", { ...utc, dateStyle: "full", timeStyle: "short" }),
  (now) => now.toLocaleTimeString("en-GB", { timeZone: "Asia/Kolkata" }),
];

it.each([300, 20 * 60_000, 12 * 3_600_000, 3 * 86_400_000])(
  "a text is the same after %i ms if only its current time differs",
  (laterMs) => {
    for (const form of FORMS) {
      const text = (ms: number) => `We open at 9:00. It is ${form(new Date(START + ms))}.`;
      expect([text(laterMs), isSame(text(0), text(laterMs), laterMs)]).toEqual([
        text(laterMs),
        true,
      ]);
    }
  },
);

it.each([
  ["We open at 9:00.", "We open at 10:00."],
  ["We open at 9:00.", "We open at 9:01."],
  ["We close at 9:00 AM.", "We close at 9:00 PM."],
  ["The sale ends on 2030-01-31.", "The sale ends on 2030-02-01."],
  ["We are closed on Thursday.", "We are closed on Friday."],
  ["Call 2125550100.", "Call 2125550101."],
  ["Refund up to 50.", "Refund up to 51."],
])("%s is not the same as %s", (old, now) => {
  expect(isSame(old, now, 60_000)).toBe(false);
});
