import { jetstreamManager } from "@nats-io/jetstream";
import { agent, memoryBudget } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh, TaskContext } from "../../index.ts";
import { sessions } from "../../session-of.ts";
import { moveEffects } from "../tasks/values/moved-effects.ts";
import { readRecordPages } from "./record-pages.ts";

const meshes = useMeshes();
const spec = { input: z.null(), output: z.unknown() };
const Reader = agent("reader", {
  capabilities: {
    read: { ...spec, durable: { retry: { attempts: 20, first: "5ms", max: "5ms" } } },
  },
});
const Once = agent("once", {
  capabilities: { read: { ...spec, durable: { retry: { attempts: 1 } } } },
});

async function sentBytes(): Promise<number> {
  const answer = await fetch(`${meshes.broker.monitorUrl}/varz`);
  return ((await answer.json()) as { out_bytes: number }).out_bytes;
}

test("a host reads each record of a retried task once, whatever its handler does to the results", async () => {
  const [PAGES, BYTES] = [60, 10_000];
  const mesh = await meshes.join();
  let changed = 0;
  let cachedAtEnd = 0;
  await mesh.host(Reader, {
    async read(_, context) {
      for (const page of upTo(PAGES)) {
        if (page === 4 * context.attempt) throw new Error("Please try again.");
        const bytes = await context.effect(["page", page], () => Buffer.alloc(BYTES, 1));
        if (bytes[0] !== 1) changed++;
        bytes.fill(0);
      }
      cachedAtEnd = memoryBudget.cachedBytes;
    },
  });
  const before = await sentBytes();
  await (await mesh.submit(Reader, "read", null)).result();
  // Reading all records in each of the 15 attempts would take seven times their size.
  expect((await sentBytes()) - before).toBeLessThan(3.5 * PAGES * BYTES);
  expect(changed).toBe(0);
  expect(cachedAtEnd - memoryBudget.cachedBytes).toBeGreaterThan(0.9 * PAGES * BYTES);
});

test("cached records give way to another host's, to an operator's rerun, and to deletions", async () => {
  const [one, two] = [await meshes.join(), await meshes.join()];
  let [steps, round] = [6, 0];
  let seen: number[] = [];
  const read = async (_: null, context: TaskContext) => {
    seen = [];
    for (const step of upTo(steps)) seen.push(await context.effect([`step${step}`], () => round));
    throw new Error("A bug.");
  };
  let hosted = await one.host(Once, { read });
  const task = await one.submit(Once, "read", null);
  await expect(task.result()).rejects.toThrow("A bug.");
  const retry = async (run?: string[]): Promise<number[]> => {
    round++;
    await one.tasks.retry(task.id, { run });
    await expect(one.tasks.get(task.id).result()).rejects.toThrow("A bug.");
    return seen;
  };
  const moveTo = async (mesh: Mesh): Promise<void> => {
    await hosted.drain();
    hosted = await mesh.host(Once, { read });
  };
  expect(await retry()).toEqual([0, 0, 0, 0, 0, 0]);

  await moveTo(two);
  steps++;
  await retry();
  await moveTo(one);
  expect(await retry()).toEqual([0, 0, 0, 0, 0, 0, 2]);

  const { streams } = await jetstreamManager(await meshes.nats());
  const stream = await streams.find(`${meshes.name}.effect.${task.id}.any`);
  const purge = (step: string) =>
    streams.purge(stream, { filter: `${meshes.name}.effect.${task.id}.${step}` });
  await purge("step6");
  expect(await retry()).toEqual([0, 0, 0, 0, 0, 0, 4]);
  await purge("step0");
  expect(await retry()).toEqual([5, 0, 0, 0, 0, 0, 4]);
  expect(await retry(["step2"])).toEqual([5, 0, 6, 0, 0, 0, 4]);
  expect(await retry()).toEqual([5, 0, 6, 0, 0, 0, 4]);
});

/** Runs a task that records so many effects. */
async function recorded(count: number) {
  const mesh = await meshes.join();
  await mesh.host(Once, {
    async read(_, context) {
      for (const n of upTo(count)) await context.effect(["page", n], () => n);
    },
  });
  const task = await mesh.submit(Once, "read", null);
  await task.result();
  const services = sessions.get(mesh)!.tasks.services("once");
  const filter = services.runtime.subjects.effect(task.id, "*");
  const { js, store } = services;
  return { js, store, filter, read: () => readRecordPages(services, task.id, undefined) };
}

test.for([
  { count: 0, singly: 0, batches: 0 },
  { count: 3, singly: 3, batches: 0 },
  { count: 300, singly: 5, batches: 2 },
])("$count records are read without a search behind the last one", async (expected) => {
  const { js, filter, read } = await recorded(expected.count);
  using next = vi.spyOn(js, "next");
  using batch = vi.spyOn(js, "batch");
  const count = (await read()).length;
  const [singly, batches] = [next, batch].map(
    ({ mock }) => mock.calls.filter(([, subject]) => subject === filter).length,
  );
  expect({ count, singly, batches }).toEqual(expected);
});

test("records that a sweep moves during the read are found", async () => {
  const { js, store, filter, read } = await recorded(3);
  const last = js.last.bind(js);
  using spy = vi.spyOn(js, "last");
  spy.mockImplementation(async (stream, subject) => {
    const found = await last(stream, subject);
    if (subject !== filter) return found;
    spy.mockRestore();
    await moveEffects(js, store.effects, filter, found!.sequence);
    return found;
  });
  expect(await read()).toHaveLength(3);
});
