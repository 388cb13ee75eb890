import { MeshError, agent } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { startLossyWay } from "../../../../../test/support/lost-answer.ts";
import { gate, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import { sessionOf } from "../../session-of.ts";
import { resultFields } from "./message.ts";
import { moveQueued } from "./requeue.ts";

const meshes = useMeshes();
const SOON = { timeout: 20_000 };
const durable = { retry: { attempts: 3, first: "365d", max: "365d" } } as const;
const Till = agent("till", {
  capabilities: { charge: { input: z.number(), output: z.number(), durable } },
});

const servicesOf = (mesh: Mesh) => sessionOf(mesh).tasks.services(undefined);

/** One process with a sound connection, and one that loses the confirmation of its next write to the queue. */
async function setUp() {
  const stack = new AsyncDisposableStack();
  const way = stack.use(await startLossyWay(meshes.broker.url));
  const unlucky = stack.use(await meshes.join({ servers: way.url }));
  const mesh = await meshes.join();
  const { js, store } = servicesOf(mesh);
  way.loseAnswerTo(`${meshes.name}.task.till.`);
  const queue = () => js.subjects(store.tasks, ">");
  return Object.assign(stack, { way, unlucky, mesh, store, queue });
}

/** Begins to move a task from the normal lane to the high one, and resolves when the copy is stored. */
async function beginMove({ mesh, unlucky, store, queue }: Awaited<ReturnType<typeof setUp>>) {
  const task = await mesh.submit(Till, "charge", 7);
  const original = (await store.queued(task.id))!;
  const lane = (priority: string) => original.subject.replace(".normal.", `.${priority}.`);
  const moved = moveQueued(servicesOf(unlucky), original, lane("high"));
  await expect.poll(queue, SOON).toHaveLength(2);
  return { task, lane, moved };
}

test("a move whose confirmation is lost removes the original, although the copy has been queued anew since", async () => {
  await using site = await setUp();
  const { task, lane, moved } = await beginMove(site);
  await moveQueued(servicesOf(site.mesh), (await site.store.queued(task.id))!, lane("low"));
  await Promise.all([moved, site.way.reconnect()]);
  expect(await site.queue()).toEqual([lane("low")]);
});

test("a move whose confirmation is lost removes the original of a task that has a result by then", async () => {
  await using site = await setUp();
  const { task, lane, moved } = await beginMove(site);
  // A host has recorded the copy's result, and has not acknowledged the copy yet.
  const { js, runtime } = servicesOf(site.mesh);
  const about = { id: task.id, client: runtime.client, name: "till.charge" };
  const result = resultFields(about, runtime.client, { error: new MeshError("TIMEOUT", "") }, 1);
  await js.publish(runtime.subjects.done(task.id), Uint8Array.from(envelopeBytes(result)));
  await Promise.all([moved, site.way.reconnect()]);
  expect(await site.queue()).toEqual([lane("high")]);
});

test("a move whose confirmation is lost does not queue a task again that was canceled since", async () => {
  await using site = await setUp();
  const { task, moved } = await beginMove(site);
  await task.cancel();
  await Promise.all([
    expect(moved).rejects.toMatchObject({ code: "CONFLICT" }),
    site.way.reconnect(),
  ]);
  expect(await site.queue()).toEqual([]);
});

test("waking a task succeeds if the confirmation is lost, and the task runs once more", async () => {
  await using site = await setUp();
  let [isAnswered, executions] = [false, 0];
  await site.mesh.host(Till, {
    charge(amount) {
      if (isAnswered) return (executions++, amount);
      throw new MeshError("INPUT_REQUIRED", "Which card?");
    },
  });
  const task = await site.mesh.submit(Till, "charge", 7);
  // A waiting task also runs by itself, at growing intervals. Wake it until the next of those runs is far away.
  await vi.waitUntil(async () => {
    const { dueAt = 0 } = await task.status();
    return dueAt > Date.now() + 60_000 || (await site.mesh.tasks.wake(task.id), false);
  }, SOON);
  isAnswered = true;
  const woken = site.unlucky.tasks.wake(task.id);
  expect(await task.result()).toBe(7);
  await Promise.all([expect(woken).resolves.toBe(true), site.way.reconnect()]);
  await expect.poll(site.queue, SOON).toEqual([]);
  expect(executions).toBe(1);
});

test("retrying a dead letter succeeds if the confirmation is lost, although its next attempt is queued by then", async () => {
  await using site = await setUp();
  let executions = 0;
  await site.mesh.host(Till, {
    charge() {
      throw new MeshError("AGENT_FAILED", "The bank is closed.", { retryable: ++executions > 1 });
    },
  });
  const task = await site.mesh.submit(Till, "charge", 7);
  await expect(task.result()).rejects.toThrow("The bank is closed.");
  const retried = site.unlucky.tasks.deadLetters.retry(task.id);
  await expect.poll(site.queue, SOON).toEqual([expect.stringContaining(".retry.")]);
  await Promise.all([retried, site.way.reconnect()]);
  expect(await site.mesh.tasks.deadLetters.list()).toEqual([]);
  expect(executions).toBe(2);
});

test("a host finds the one running task that has ended without a request for each of the others", async () => {
  const mesh = await meshes.join();
  const [signals, end] = [new Map<string, AbortSignal>(), gate()];
  using _ = { [Symbol.dispose]: () => end.open() };
  await mesh.host(
    Till,
    {
      async charge(amount, { id, signal }) {
        signals.set(id, signal);
        await end.opened;
        return amount;
      },
    },
    { taskConcurrency: 32 },
  );
  const [task] = await Promise.all(upTo(20).map((n) => mesh.submit(Till, "charge", n)));
  await expect.poll(() => signals.size, SOON).toBe(20);
  const { js, runtime, store } = servicesOf(mesh);
  const about = { id: task!.id, client: runtime.client, name: "till.charge" };
  const result = resultFields(about, runtime.client, { error: new MeshError("TIMEOUT", "") }, 1);
  await js.publish(runtime.subjects.done(task!.id), Uint8Array.from(envelopeBytes(result)));
  const read = vi.spyOn(store, "result");
  sessionOf(mesh).tasks.of("till").connectionRestored();
  await expect.poll(() => signals.get(task!.id)!.aborted, SOON).toBe(true);
  expect(read.mock.calls.length).toBeLessThan(10);
});
