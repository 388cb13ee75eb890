import { expect, test } from "vitest";
import { SeenEvents } from "./seen-events.ts";

const event = (n: number, sender = "a") => ({ sender, id: sender + String(n).padStart(6, "0") });

test.for([false, true])("a retry is known after many other events (cluster: %s)", (isCluster) => {
  const seen = new SeenEvents();
  for (const n of [2, 1]) seen.add(event(n), isCluster);
  for (let n = 0; n < 30_000; n++) seen.add(event(n, "b"), isCluster);
  expect([1, 2, 3, 3].map((n) => seen.add(event(n), isCluster))).toEqual([
    false,
    false,
    true,
    false,
  ]);
});

test("in a cluster, an event that 5,000 others have overtaken is new", () => {
  const seen = new SeenEvents();
  for (let n = 0; n <= 10_000; n++) if (n !== 5_000) seen.add(event(n), true);
  expect([seen.add(event(5_000), true), seen.add(event(5_000), true)]).toEqual([true, false]);
});
