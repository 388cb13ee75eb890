import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { AdmissionQueue } from "./admission-queue.ts";

test("runs wait while the process is saturated, then start in order and a few in each turn", async () => {
  const listeners: (() => void)[] = [];
  let admits = true;
  const queue = new AdmissionQueue({
    admits: () => admits,
    whenRelieved: (listener) => (listeners.push(listener), () => undefined),
  });
  const { signal } = new AbortController();
  expect(queue.enter(signal)).toBeUndefined();

  admits = false;
  const impatient = new AbortController();
  const first = queue.enter(impatient.signal);
  const began: number[] = [];
  const runs = Array.from({ length: 20 }, (_, n) => queue.enter(signal)!.then(() => began.push(n)));
  await nextTurn();
  impatient.abort(new Error("gave up"));
  await expect(first).rejects.toThrow("gave up");
  await nextTurn();
  expect(began).toEqual([]);

  admits = true;
  const turn = nextTurn();
  for (const listener of listeners) listener();
  await turn;
  expect(began).toHaveLength(8);
  await Promise.all(runs);
  expect(began).toEqual([...runs.keys()]);
  expect(queue.enter(signal)).toBeUndefined();
});
