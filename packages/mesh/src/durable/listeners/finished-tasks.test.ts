import { expect, test } from "vitest";
import { upTo } from "../../../../../test/support/mesh.ts";
import { FinishedTasks } from "./queue-trimmer.ts";

const ids = (batch: number) => upTo(100).map((n) => `${batch}-${n}`);
const queued = (batch: number, lane = "a") => ids(batch).map((id) => `${lane}.${id}`);
const ALL = [0, 1, 2].flatMap((batch) => queued(batch));

function store(tasks: FinishedTasks, batch: number, open?: string): void {
  tasks.stored(ids(batch), batch * 1_000, (batch + 1) * 1_000);
  for (const id of ids(batch)) if (id !== open) tasks.succeeded(id);
}

function threeBatches(open?: string): FinishedTasks {
  const tasks = new FinishedTasks();
  for (const batch of [0, 1, 2]) store(tasks, batch, open);
  return tasks;
}

test("a purge stops before the batch of the first open task, until that has succeeded", async () => {
  const tasks = threeBatches("1-50");
  expect(await tasks.purges(async () => ALL)).toEqual([{ filter: "a.*", upTo: 1_000 }]);
  tasks.succeeded("1-50");
  expect(tasks.isDue).toBe(true);
  expect(await tasks.purges(async () => ALL.slice(100))).toEqual([{ filter: "a.*", upTo: 3_000 }]);
});

test("an unknown task protects its lane, and no other", async () => {
  const list = [...queued(0), "a.retried", ...queued(1, "b")];
  expect(await threeBatches().purges(async () => list)).toEqual([{ filter: "b.*", upTo: 3_000 }]);
});

test("tasks that are stored while the queue is listed are neither purged nor forgotten", async () => {
  const tasks = threeBatches();
  const purges = tasks.purges(async () => ALL);
  store(tasks, 3);
  expect(await purges).toEqual([{ filter: "a.*", upTo: 3_000 }]);
  expect(await tasks.purges(async () => queued(3))).toEqual([{ filter: "a.*", upTo: 4_000 }]);
});

test("nothing is purged while acknowledgments keep up", async () => {
  const tasks = threeBatches();
  expect(await tasks.purges(async () => ALL.slice(-10))).toEqual([]);
  expect(tasks.isDue).toBe(false);
});

test("tasks behind an open one are not listed again before the next tick, until more have succeeded", async () => {
  const tasks = threeBatches("0-0");
  expect(tasks.isDueAgain).toBe(true);
  expect(await tasks.purges(async () => ALL)).toEqual([]);
  expect([tasks.isDue, tasks.isDueAgain]).toEqual([true, false]);
  store(tasks, 3);
  expect(tasks.isDueAgain).toBe(true);
});
