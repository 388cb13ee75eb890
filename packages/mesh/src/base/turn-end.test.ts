import { setImmediate as turn } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { atTurnEnd } from "./turn-end.ts";

test("works run before the write that the first of them asks for; one that they add waits for the next turn", async () => {
  const order: string[] = [];
  atTurnEnd(() => {
    order.push("first");
    queueMicrotask(() => order.push("write"));
    atTurnEnd(() => order.push("next turn"));
  });
  atTurnEnd(() => order.push("second"));
  await Promise.resolve();
  expect(order).toEqual([]);
  await turn();
  expect(order).toEqual(["first", "second", "write"]);
  await turn();
  expect(order.at(-1)).toBe("next turn");
});

test("a test's fake timers do not hold it up", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  await expect(new Promise((resolve) => atTurnEnd(() => resolve("ran")))).resolves.toBe("ran");
});
