import { MeshError, agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { scaled } from "../../../../../test/support/time.ts";
import type { SubmitOptions } from "./submit-options.ts";

const meshes = useMeshes();

const Order = z.object({
  shares: z.int(),
  at: z.date().optional(),
  seal: z.instanceof(Uint8Array).optional(),
  limit: z.int().default(100),
});
const Desk = agent("desk", {
  capabilities: {
    buy: {
      input: Order,
      output: z.int(),
      durable: { retry: { attempts: 2, first: 5, max: 5 }, ackWait: scaled(600) },
    },
  },
});
const at = new Date("2026-12-24T12:00:00Z");

test("a key whose task has another input is refused, while that is queued and when it has ended, in any process", async () => {
  const [client, other, host] = [await meshes.join(), await meshes.join(), await meshes.join()];
  const task = await client.submit(Desk, "buy", { shares: 1 }, { key: "order 7" });
  const refused = async () => {
    const again = other.submit(Desk, "buy", { shares: 2 }, { key: "order 7" });
    await expect(again).rejects.toMatchObject({
      code: "CONFLICT",
      retryable: false,
      details: { key: "order 7", task: task.id },
      message: expect.stringMatching(`"order 7".*${task.id}.*another key`) as string,
    });
  };
  await refused();
  await host.host(Desk, { buy: ({ shares }) => shares });
  expect(await task.result()).toBe(1);
  await refused();
  const any = { key: "order 7", anyInput: true };
  expect((await other.submit(Desk, "buy", { shares: 2 }, any)).id).toBe(task.id);
});

test("an equal input is one, however it is written", async () => {
  const [client, host] = [await meshes.join(), await meshes.join()];
  const inputs = [
    { shares: 1, at, seal: new Uint8Array([1]) },
    { seal: Buffer.of(1), at: new Date(at), shares: 1, limit: undefined },
    { limit: 100, shares: 1, at, seal: new Uint8Array([1]) },
  ];
  const submitAll = () =>
    Promise.all(inputs.map((input) => client.submit(Desk, "buy", input, { key: "order 7" })));
  const queued = await submitAll();
  await host.host(Desk, { buy: ({ shares }) => shares });
  expect(await queued[0]!.result()).toBe(1);
  const ended = await submitAll();
  expect(new Set([...queued, ...ended].map(({ id }) => id)).size).toBe(1);
});

test("the input of a key is known after further attempts, a dead letter, its retry and a cancellation", async () => {
  const [client, host] = [await meshes.join(), await meshes.join()];
  const refused = async (key: string) => {
    const again = client.submit(Desk, "buy", { shares: 2 }, { key });
    await expect(again).rejects.toMatchObject({ code: "CONFLICT" });
  };
  const later = await client.submit(Desk, "buy", { shares: 1 }, { key: "later", delay: "1h" });
  await refused("later");
  expect(await later.cancel()).toBe(true);
  await refused("later");

  let healthy = false;
  await host.host(Desk, {
    buy: ({ shares }) => {
      if (healthy) return shares;
      throw new MeshError("AGENT_FAILED", "closed", { retryable: true });
    },
  });
  const task = await client.submit(Desk, "buy", { shares: 1 }, { key: "now" });
  await expect(task.result()).rejects.toMatchObject({ message: "closed" });
  await refused("now");
  healthy = true;
  expect(await (await client.tasks.deadLetters.retry(task.id)).result()).toBe(1);
  await refused("now");
});

test("a canceled task keeps its key and says so, unless the submission begins anew", async () => {
  const mesh = await meshes.join();
  const submit = (shares: number, more: SubmitOptions = {}) =>
    mesh.submit(Desk, "buy", { shares }, { key: "order 9", ...more });
  let task = await submit(0);
  expect([task.found, (await submit(0)).found]).toEqual([undefined, "open"]);
  const ids = new Set([task.id]);
  for (let shares = 1; shares <= 9; shares++) {
    await task.cancel();
    expect(await submit(shares - 1)).toMatchObject({ id: task.id, found: "canceled" });
    const both = await Promise.all([1, 2].map(() => submit(shares, { ifCanceled: "anew" })));
    expect(both.filter(({ found }) => found === undefined)).toHaveLength(1);
    task = both[0]!;
    expect(await submit(shares)).toMatchObject({ id: both[1]!.id, found: "open" });
    ids.add(task.id);
  }
  expect(ids.size).toBe(10);
  const bought: number[] = [];
  await mesh.host(Desk, { buy: ({ shares }) => (bought.push(shares), shares) });
  expect(await task.result()).toBe(9);
  expect(await submit(9, { ifCanceled: "anew" })).toMatchObject({
    id: task.id,
    found: "completed",
  });
  await expect(submit(10)).rejects.toMatchObject({ code: "CONFLICT", details: { task: task.id } });
  expect(bought).toEqual([9]);
});

test("a canceled reminder runs when it is submitted for another time, and not when its submission is repeated", async () => {
  const mesh = await meshes.join();
  await mesh.host(Desk, { buy: ({ shares }) => shares });
  const submit = (more: SubmitOptions) =>
    mesh.submit(Desk, "buy", { shares: 3 }, { key: "later", ...more });
  await (await submit({ delay: "2h" })).cancel();
  for (const same of [{ delay: "120m" }, {}, { delay: 50, ifCanceled: "keep" }] as const) {
    expect((await submit(same)).found).toBe("canceled");
  }
  expect(await (await submit({ delay: 50 })).result()).toBe(3);
});
