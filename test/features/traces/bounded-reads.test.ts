import { MeshError, agent, topic } from "@plexus/core";
import { explain } from "@plexus/gateway/why";
import { expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const Orders = topic("orders", { schema: z.string(), durable: true });
const Packer = agent("packer", { capabilities: { pack: { on: Orders } } });

test("why reads effects only by exact subjects, because a wildcard makes the broker scan", async () => {
  const mesh = await meshes.join();
  await mesh.host(Packer, {
    async pack(_, context) {
      for (const step of ["weigh", "box", "label"]) await context.effect([step], () => step);
    },
  });
  await mesh.publish(Orders, "lamp", { id: "order-1" });
  await expect.poll(async () => (await mesh.tasks.search()).counts.completed).toBe(1);
  const nats = await meshes.nats();
  const reads: string[] = [];
  for (const api of ["STREAM.MSG.GET", "DIRECT.GET"]) {
    nats.subscribe(`$JS.API.${api}.${meshes.name}-effects`, {
      callback: (_, request) => void reads.push(request.string()),
    });
  }
  await nats.flush();

  const told = await explain(mesh, "order-1");
  await nats.flush();
  expect(JSON.stringify(told.request!.steps)).toMatch(/weigh.*box.*label/);
  expect(reads).not.toEqual([]);
  expect(reads.filter((one) => /[*>]/.test(one))).toEqual([]);
});

test("why reads no other work for a subject, a sequence or the key of a task", async () => {
  const mesh = await meshes.join();
  const schema = z.object({ customer: z.string() });
  const Tickets = topic("tickets.{customer}", { schema, durable: true });
  const on = { topic: Tickets, where: { customer: "ada" } };
  const Desk = agent("desk", { capabilities: { take: { on } } });
  const job = { input: z.string(), output: z.void(), durable: true } as const;
  const Failing = agent("failing", { capabilities: { job } });
  await mesh.host(Desk, { take() {} });
  await mesh.host(Failing, { job: () => Promise.reject(new MeshError("INVALID_INPUT", "No.")) });
  const store = async (key: string, input = "") => {
    const queued = await mesh.submit(Failing, "job", input, { key: `waits ${key}`, delay: "1h" });
    const failed = await mesh.submit(Failing, "job", input, { key: `fails ${key}` });
    await failed.result().catch(() => undefined);
    return [queued.id, failed.id];
  };
  await mesh.publish(Tickets, { customer: "ada" });
  const tasks = await store("first");
  await expect.poll(() => mesh.tasks.list({ state: "completed" })).toHaveLength(1);

  const sent = async () => {
    const answer = await fetch(`${meshes.broker.monitorUrl}/varz`);
    return ((await answer.json()) as { out_bytes: number }).out_bytes;
  };
  const keys = ["waits first", "fails first"];
  const costs = () =>
    Array.fromAsync(["tickets.ada", "tickets.{customer}#1", ...keys], async (id) => {
      await using reader = await meshes.join();
      const before = await sent();
      const { task, request } = await explain(reader, id);
      expect([task, request!.tasks]).toEqual([tasks[keys.indexOf(id)], 1]);
      return (await sent()) - before;
    });
  const few = await costs();
  // Each of the three streams gets about 500 kB that a scan would read.
  await Promise.all(upTo(20).map((n) => store(String(n), "x".repeat(25_000))));
  const others = upTo(2_000).map((n) => ({ customer: String(n).padStart(100, "c") }));
  await Promise.all(others.map((ticket) => mesh.publish(Tickets, ticket)));
  for (const [at, bytes] of (await costs()).entries())
    expect(bytes).toBeLessThan(few[at]! + 150_000);
});
