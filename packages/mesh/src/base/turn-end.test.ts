import { setImmediate as turn } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { afterTurn, atTurnEnd } from "./turn-end.ts";

test("what is to come after the turn follows its works; a work that one of them adds waits for the next turn", async () => {
  const order: string[] = [];
  afterTurn(() => order.push("after"));
  atTurnEnd(() => {
    order.push("first");
    atTurnEnd(() => order.push("next turn"));
    afterTurn(() => order.push("after, asked for late"));
  });
  atTurnEnd(() => order.push("second"));
  await Promise.resolve();
  expect(order).toEqual([]);
  await turn();
  expect(order).toEqual(["first", "second", "after", "after, asked for late"]);
  await turn();
  expect(order.at(-1)).toBe("next turn");
});

test("a test's fake timers do not hold it up", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  await expect(new Promise((resolve) => atTurnEnd(() => resolve("ran")))).resolves.toBe("ran");
});
