import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { nextFlight } from "./single-flight.ts";

test("callers that arrive during a run share the next run, even if the first one fails", async () => {
  const runs: PromiseWithResolvers<number>[] = [];
  const fly = nextFlight(() => runs[runs.push(Promise.withResolvers()) - 1]!.promise);
  const first = fly();
  await setImmediate();
  const later = [fly(), fly()];
  await setImmediate();
  expect(runs).toHaveLength(1);
  runs[0]!.reject(new Error("refused"));
  await expect(first).rejects.toThrow("refused");
  await setImmediate();
  runs[1]!.resolve(2);
  expect(await Promise.all(later)).toStrictEqual([2, 2]);
  expect(runs).toHaveLength(2);
});
