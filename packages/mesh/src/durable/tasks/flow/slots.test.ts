import { expect, test } from "vitest";
import { upTo } from "../../../../../../test/support/mesh.ts";
import { KeySlots, readState, type Arrival, type Rule } from "./slots.ts";

const task = (n: number, stage: Arrival["stage"] = "new"): Arrival => ({
  id: `task ${n}`,
  sequence: n + 1,
  order: n + 1,
  priority: "normal",
  stage,
});

test("no period has more starts than the throttle's limit, and the record stays small", () => {
  const rule: Rule = { by: [], concurrency: 1_000, throttle: { limit: 200, perMs: 1_000 } };
  const state = readState(undefined);
  let now = 0;
  const starts = upTo(3_000).map((n) => {
    now += (n * 7_919) % 6;
    const verdict = new KeySlots(rule, state, now).arrive(task(n));
    if (verdict.is === "later") now = verdict.at;
    const slots = new KeySlots(rule, state, now);
    expect(slots.arrive(task(n))).toEqual({ is: "run" });
    slots.leave(task(n).id);
    expect(state.starts.length).toBeLessThanOrEqual(52);
    return now;
  });
  const gaps = starts.slice(200).map((at, n) => at - starts[n]!);
  expect(Math.min(...gaps)).toBeGreaterThanOrEqual(1_000);
  expect(now).toBeLessThan(15 * 1_020);
});

test("a debounce ends at atMost although tasks keep coming, and then begins a new series", () => {
  const rule: Rule = { by: [], concurrency: 1_000, debounce: { waitMs: 100, atMostMs: 250 } };
  const state = readState(undefined);
  const at = (now: number, one: Arrival) => new KeySlots(rule, state, now).arrive(one);
  expect([0, 80, 160, 240].map((now, n) => at(now, task(n)))).toMatchObject(
    [100, 180, 250, 250].map((due) => ({ is: "later", at: due })),
  );
  expect(at(250, task(2, "quiet"))).toEqual({ is: "dropped", reason: "debounce", by: "task 3" });
  expect(at(250, task(3, "quiet"))).toEqual({ is: "run" });
  expect(at(260, task(4))).toMatchObject({ is: "later", at: 360 });
  expect(at(270, task(3, "quiet"))).toEqual({ is: "run" }); // its host has died
});

test("a record that cannot be read counts as empty", () => {
  expect(readState(Buffer.from('{"holders":7}'))).toEqual(readState(undefined));
});
