import { MeshError } from "@plexus/core";
import { seededRandom } from "@plexus/testing";
import { expect, test } from "vitest";
import { define } from "./definition.ts";
import type { ScheduleRecord, TaskSchedule } from "./schedule.ts";
import { isDue, step, type Firings } from "./step.ts";

const MINUTES_10 = 600_000;

function recordOf(name: string, due: number, spec: Partial<TaskSchedule>): ScheduleRecord {
  return { ...define(name, { agent: "a", capability: "c", ...spec }), due, fired: 0, history: [] };
}

function workOf(begin: (name: string, due: number) => unknown): Firings {
  return {
    begin: async ({ name }, due) => String(begin(name, due)),
    isOpen: async () => false,
    cancel: async () => undefined,
  };
}

test.each([
  ["all", 185, [60, 120, 180]],
  ["latest", 200, [180]],
  ["none", 200, []],
  ["none", 185, [180]],
] as const)("catching up with %s at second %i fires %j", async (catchUp, second, expected) => {
  const fired: number[] = [];
  const [now, work] = [second * 1_000, workOf((_, due) => fired.push(due / 1_000))];
  let record = recordOf("s", 60_000, { every: "1m", catchUp });
  while (isDue(record, now)) record = await step(record, now, work);
  expect(fired).toEqual(expected);
  expect(record.due).toBe(240_000);
  expect(record.history.at(-1)).toMatchObject({
    due: 60_000,
    outcome: catchUp === "all" ? "fired" : "missed",
  });
});

test.each([1, 2])(
  "1,000 schedules fire each time once in 10 minutes of dying leaders and moving clocks (seed %i)",
  async (seed) => {
    const random = seededRandom(seed);
    const periods = Array.from({ length: 1_000 }, (_, n) => [10, 15, 20, 30][n % 4]!);
    const stored = periods.map((seconds, n) =>
      recordOf(String(n), seconds * 1_000, {
        catchUp: n % 3 === 0 ? "latest" : "all",
        ...(n % 5 === 0 ? { cron: `*/${seconds} * * * * *` } : { every: seconds * 1_000 }),
      }),
    );
    /** By key, as the broker keeps tasks. */
    const tasks = periods.map(() => new Set<number>());
    const lost = new MeshError("TIMEOUT", "No answer.");
    let faults = 0.1;
    let repeated = 0;
    const work = workOf((name, due) => {
      if (random() < faults) throw lost;
      if (tasks[Number(name)]!.has(due)) repeated++;
      tasks[Number(name)]!.add(due);
      if (random() < faults) throw lost;
    });
    const lead = async (view: ScheduleRecord[], now: number): Promise<void> => {
      for (const n of view.keys()) {
        while (isDue(view[n]!, now)) {
          const next = await step(view[n]!, now, work);
          if (random() < faults / 50) return; // killed before it has written
          if (stored[n] !== view[n]) break; // the write is refused
          stored[n] = view[n] = next;
        }
      }
    };
    let [skew, stale] = [0, [...stored]];
    for (let time = 0; time < MINUTES_10; time += 1_000) {
      if (random() < 0.05) skew = Math.round((random() - 0.5) * 120_000);
      const now = Math.min(time + skew, MINUTES_10);
      await lead([...stored], now);
      if (random() < 0.05) stale = [...stored];
      if (random() < 0.05) await lead(stale, now); // one that was frozen still believes to lead
    }
    faults = 0;
    await lead([...stored], MINUTES_10);

    expect(repeated).toBeGreaterThan(1_000);
    expect(stored.map(({ fired }) => fired)).toEqual(tasks.map(({ size }) => size));
    for (const [n, seconds] of periods.entries()) {
      const times = Array.from({ length: 600 / seconds }, (_, k) => (k + 1) * seconds * 1_000);
      const wanted = times.filter(
        (time) => n % 3 !== 0 || time === MINUTES_10 || tasks[n]!.has(time),
      );
      expect([...tasks[n]!].join()).toBe(wanted.join());
    }
  },
);

test("a pause lets a decided firing end, and begins no further one", async () => {
  const work = workOf(() => "id");
  const decided = await step(recordOf("s", 1_000, { every: "1s" }), 1_000, work);
  let record: ScheduleRecord = { ...decided, paused: { by: "ada", at: 1_000 } };
  while (isDue(record, 5_000)) record = await step(record, 5_000, work);
  expect(record).toMatchObject({ fired: 1, owed: undefined });
});
