import { expect, test } from "vitest";
import { StrategyName } from "../strategies/decision.ts";
import { Availability } from "./availability.ts";

const START = 5_000_000;
const plan = { rate: 3, bars: 6 };
const dueAt = (position: number): number => Math.round(START + (position * 1e6) / plan.rate);

test("a signal is served only if every strategy decides within a second of its due time", () => {
  const availability = new Availability(plan, START, 0);
  const decide = (position: number, afterUs: number, strategies = StrategyName.options): void => {
    for (const one of strategies)
      availability.decide(one, dueAt(position), dueAt(position) + afterUs);
  };
  decide(0, 1_000_000);
  decide(0, 9_000_000); // a standby's copy
  decide(1, 1_000_001);
  decide(2, 10, ["trend", "trend", "regime"]);
  decide(3, 10, ["trend", "regime"]);
  decide(3, 2_000_000, ["reversion"]);
  decide(5, 10); // signal 4 was never sent
  availability.settle(dueAt(100));
  expect(availability.totals).toMatchObject({ due: 6, served: 2, decided: 4, decisions: 14 });
});

test("a signal counts as due only once its second has passed, and only if the desk was watching", () => {
  const availability = new Availability(plan, START, dueAt(2));
  availability.settle(dueAt(4));
  expect(availability.totals.due).toBe(0);
  availability.settle(dueAt(7));
  expect(availability.totals.due).toBe(2);
});
