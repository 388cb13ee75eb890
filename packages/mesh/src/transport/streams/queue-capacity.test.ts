import { agent, MeshError, waitReasonOf } from "@plexus/core";
import { startBroker, startCluster } from "@plexus/testing";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { silent, upTo } from "../../../../../test/support/mesh.ts";
import { connect, type Mesh } from "../../mesh.ts";
import type { TaskHandle } from "../../durable/tasks/handle.ts";
import { sessionOf } from "../../session-of.ts";
import { QueueCapacity } from "./queue-capacity.ts";

const Input = z.object({ n: z.number(), pad: z.string() });
const retry = { attempts: 4, backoff: { initial: 5, max: 10 } };
const Books = agent("books", {
  capabilities: { book: { input: Input, output: z.number(), durable: { retry } } },
});
const QUEUE_BYTES = 256 * 1024;

/** Processes of a mesh whose queue has a size. Results and dead letters have room enough. */
async function sized(servers: string, processes: number) {
  const stack = new AsyncDisposableStack();
  const options = { servers, mesh: "m", http: false, log: silent } as const;
  const meshes: Mesh[] = [];
  for (const _ of upTo(processes))
    meshes.push(stack.use(await connect({ ...options, streams: { maxBytes: QUEUE_BYTES } })));
  return Object.assign(stack, { meshes, mesh: meshes[0]! });
}

/** Submits from all processes at once, far more than fits. */
async function overfill(meshes: readonly Mesh[], count: number, padding: number) {
  const submits = upTo(count).map((n) =>
    meshes[n % meshes.length]!.submit(Books, "book", { n, pad: "x".repeat(padding) }),
  );
  const settled = await Promise.allSettled(submits);
  const refused = settled.flatMap((one) =>
    one.status === "rejected" ? [one.reason as MeshError] : [],
  );
  expect(new Set(refused.map(({ code }) => code))).toEqual(new Set(["LIMIT_EXCEEDED"]));
  expect(new Set(refused.map(waitReasonOf))).toEqual(new Set(["store"]));
  const tasks = settled.flatMap((one) => (one.status === "fulfilled" ? [one.value] : []));
  expect(tasks.length * (padding + 1_000)).toBeGreaterThan(QUEUE_BYTES / 4);
  return tasks;
}

const endsOf = async (tasks: readonly TaskHandle[]): Promise<Set<string>> => {
  const ends = tasks.map((task) =>
    task.result({ timeout: "40s" }).then(
      () => "completed",
      (error: MeshError) => error.code,
    ),
  );
  return new Set(await Promise.all(ends));
};

describe.each([
  { name: "one broker", start: () => startBroker() },
  { name: "a cluster", start: () => startCluster() },
])("a queue with a size on $name", ({ start }) => {
  test("runs every task that it confirmed to processes which submit at once, and each retry", async () => {
    await using broker = await start();
    await using site = await sized(broker.url, 4);
    const tasks = await overfill(site.meshes, 120, 10_000);
    await site.mesh.host(Books, {
      book({ n }, { attempt }) {
        if (attempt < 4) throw new Error("away");
        return n;
      },
    });
    expect(await endsOf(tasks)).toEqual(new Set(["completed"]));
  });
});

test("small tasks whose failures outgrow the queue get their attempts, and no more", async () => {
  await using broker = await startBroker();
  await using site = await sized(broker.url, 2);
  const tasks = await overfill(site.meshes, 1_500, 200);
  const runs = new Map<number, number>();
  await site.mesh.host(Books, {
    book({ n }, { attempt }) {
      runs.set(n, (runs.get(n) ?? 0) + 1);
      if (attempt < 4) throw new Error("away ".repeat(60));
      return n;
    },
  });
  expect(await endsOf(tasks)).toEqual(new Set(["completed"]));
  expect(new Set(runs.values())).toEqual(new Set([4]));
});

test("a queue that the broker has just reported as missing still has its size", async () => {
  await using broker = await startBroker();
  await using site = await sized(broker.url, 1);
  const { js, store, runtime } = sessionOf(site.mesh).tasks.services(undefined);
  const capacity = new QueueCapacity(js, store.tasks, runtime.link.maxPayload);
  const add = (n: number) =>
    capacity.addTask({ subject: `m.task.${n}`, data: new Uint8Array(10_000) });
  await expect(add(0)).rejects.toMatchObject({ code: "NOT_CONNECTED" });
  await store.open();
  const settled = await Promise.allSettled(upTo(40).map(add));
  const confirmed = settled.filter(({ status }) => status === "fulfilled").length;
  expect(confirmed).toBeGreaterThan(0);
  expect((await js.info(store.tasks)).state.messages).toBe(confirmed);
});

test("a dead letter that the queue has no room for stays, and pushes no task out", async () => {
  await using broker = await startBroker();
  await using site = await sized(broker.url, 1);
  const { mesh } = site;
  const refusing = await mesh.host(Books, {
    book() {
      throw new MeshError("INVALID_INPUT", "no");
    },
  });
  const failed = await mesh.submit(Books, "book", { n: -1, pad: "x".repeat(20_000) });
  expect(await endsOf([failed])).toEqual(new Set(["INVALID_INPUT"]));
  await refusing[Symbol.asyncDispose]();
  const tasks = await overfill([mesh], 40, 10_000);

  await expect(mesh.tasks.deadLetters.retry(failed.id)).rejects.toMatchObject({
    code: "LIMIT_EXCEEDED",
  });
  expect((await failed.status()).state).toBe("rejected");
  await mesh.host(Books, { book: ({ n }) => n });
  expect(await endsOf(tasks)).toEqual(new Set(["completed"]));
  expect(await (await mesh.tasks.deadLetters.retry(failed.id)).result()).toBe(-1);
});

test("a full queue finds the task of a key, and names the size that a task may have", async () => {
  await using broker = await startBroker();
  await using site = await sized(broker.url, 1);
  const { mesh } = site;
  await expect(mesh.submit(Books, "book", { n: 0, pad: "x".repeat(70_000) })).rejects.toThrow(
    /a quarter of stream m-tasks.*max_bytes/,
  );
  const keyed = () => mesh.submit(Books, "book", { n: 0, pad: "x".repeat(20_000) }, { key: "k" });
  const { id } = await keyed();
  expect((await keyed()).id).toBe(id);
  await overfill([mesh], 40, 10_000);
  expect((await keyed()).id).toBe(id);
});
