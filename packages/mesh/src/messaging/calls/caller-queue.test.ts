import { Semaphore, agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, useMeshes } from "../../../../../test/support/mesh.ts";
import { CallerQueue } from "./caller-queue.ts";

/** One slot, and calls named after their callers: "a1" is the first of a. */
function scene(queue: number) {
  const line = new CallerQueue();
  const door = new Semaphore(1, queue, line);
  const began: string[] = [];
  const displaced: string[] = [];
  const admit = (id: string): boolean =>
    door.admit({
      sender: id[0]!,
      start: () => void began.push(id),
      displaced: () => void displaced.push(id),
    });
  return { door, began, displaced, admit };
}

test("callers take turns, each one's calls in their order", () => {
  const { door, began, admit } = scene(10);
  for (const id of ["a1", "a2", "a3", "a4", "b1", "b2", "c1"]) admit(id);
  while (door.running > 0) door.release();
  expect(began).toEqual(["a1", "a2", "b1", "c1", "a3", "b2", "a4"]);
});

test("in a full queue, the newest call of the process that has the most makes room for a caller with fewer", () => {
  const { door, began, displaced, admit } = scene(4);
  for (const id of ["a1", "a2", "a3", "a4", "a5"]) expect(admit(id)).toBe(true);
  expect(admit("a6")).toBe(false);
  expect(admit("b1")).toBe(true);
  expect(admit("b2")).toBe(true);
  expect(displaced).toEqual(["a5", "a4"]);
  expect([admit("a7"), admit("b3")]).toEqual([false, false]); // two each: no process gives way
  expect(admit("c1")).toBe(true);
  expect(admit("d1")).toBe(true);
  expect(admit("e1")).toBe(false); // one each
  expect(door.queued).toBe(4);
  while (door.running > 0) door.release();
  expect(began).toEqual(["a1", "a2", "b1", "c1", "d1"]);
});

const meshes = useMeshes();
const Worker = agent("worker", {
  capabilities: { run: { input: z.string(), output: z.string() } },
});

test("a caller with a single call is served beside one that has more open than the host can take", async () => {
  const open = gate();
  const host = await meshes.join();
  const run = async (input: string): Promise<string> => {
    await open.opened;
    return input;
  };
  const { info } = await host.host(Worker, { run }, { concurrency: 2, queue: 4 });
  const greedy = await meshes.join();
  const modest = await meshes.join();
  await Promise.all([greedy.agents.waitFor(Worker), modest.agents.waitFor(Worker)]);
  const many = Array.from({ length: 8 }, (_, n) => greedy.get(Worker).run(`${n}`));
  const ends = Promise.allSettled(many);
  await expect
    .poll(() => host.agents.inspect(info.instance))
    .toMatchObject({ running: 2, queued: 4 });
  const one = modest.get(Worker).run("modest");
  await expect(many[5]).rejects.toMatchObject({ code: "OVERLOADED", retryable: true });
  open.open();
  expect(await one).toBe("modest");
  const answered = (await ends).map(({ status }) => status === "fulfilled");
  expect(answered).toEqual([true, true, true, true, true, false, false, false]);
});
