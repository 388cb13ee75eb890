import { expect, test } from "vitest";
import { compile } from "../../support/page.ts";
import { simulateMixedOutage } from "./mixed-outage.ts";
import { PROGRAM } from "./program.ts";
import { runWeek } from "./run.ts";

test('the program of "An agent with tools" compiles, and has about 50 lines', async () => {
  expect(await compile(new Map([["desk.ts", PROGRAM]]))).toBe("");
  expect(PROGRAM.split("\n").length).toBeLessThan(55);
});

test("that program makes each approved refund once, through outages, kills and a deploy", async () => {
  const report = await runWeek({ seed: 1, customers: 3, outageMs: 4_000 }, console.log);
  expect(report).toMatchObject({ broken: [], events: 24, refunds: 21 });
  expect(report.repeatedRequests).toBeGreaterThan(0);
}, 300_000);

test("20 simulated hours of a mixed outage make at most two dead letters of 100 events", () => {
  expect(simulateMixedOutage(1, 100, 20 * 3_600_000)).toBeLessThanOrEqual(2);
});
