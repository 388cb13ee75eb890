import { expect, test } from "vitest";
import { runBlockedKeys } from "./events/backlog.ts";
import { runFaults } from "./events/faults.ts";

test("a listener's events survive a kill, scaling and an outage: none lost, none out of order, no follow-up doubled", async () => {
  const faults = ["kill", "scale-out", "outage", "scale-in"] as const;
  const plan = { seed: 1, brokers: "single", keys: 40, hosts: 2, outageMs: 1_000, faults } as const;
  const report = await runFaults(plan, (line) => console.log(line));
  expect(report.broken).toEqual({
    lost: [],
    doubled: [],
    outOfOrder: [],
    paidWithoutDeath: [],
    trouble: [],
  });
  expect(report).toMatchObject({ followUps: 640, kills: 1 });
}, 300_000);

test("a key with a long backlog, and one that waits for a person, stop no other key", async () => {
  expect((await runBlockedKeys("single", 12_000)).broken).toEqual([]);
}, 300_000);
