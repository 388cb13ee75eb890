import { agent, topic } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../support/mesh.ts";
import { lowerWaitingLimit } from "../../support/waiting-limit.ts";
import { startService } from "./service.ts";

lowerWaitingLimit(1);
const t = useMeshes();
/** A task that nobody wakes returns only after five minutes. */
const WOKEN = { timeout: 25_000 };
const job = { input: z.string(), output: z.unknown(), durable: { retry: { attempts: 1 } } };
const Orders = topic("orders.{id}", { schema: z.object({ id: z.string() }), durable: true });
const Shop = agent("shop", { capabilities: { take: { on: Orders }, run: job, check: job } });

/** Each parent awaits a child that asks a person. The host holds one of each capability. */
async function openShop() {
  const done: unknown[] = [];
  const [mesh, parent, child] = await Promise.all([
    t.join(),
    startService(async ({ host, event, input }) => {
      const task = { agent: "shop", capability: "check", input: event?.key ?? input };
      done.push((await host("/tasks", { key: ["check"], ...task })).output);
      return {};
    }),
    startService(async ({ host, input }) => {
      await host("/questions", { key: ["ok"], question: input });
      return { output: input };
    }),
  ]);
  const [take, check] = [forward(parent.url), forward(child.url)];
  const host = () => mesh.host(Shop, { take, run: take, check }, { taskConcurrency: 1 });
  const open = async () => (await mesh.questions.list()).questions;
  const answerAll = async () => {
    for (const { id } of await open()) await mesh.questions.answer(id, true);
  };
  return { mesh, host, open, answerAll, done, instance: await host() };
}

test("surplus parents and their asking children hold up no new work, and are woken", async () => {
  const { mesh, open, answerAll, done } = await openShop();
  const ids = ["a", "b", "c", "d", "e"];
  for (const id of ids) await mesh.publish(Orders, { id });
  await expect.poll(open, WOKEN).toHaveLength(ids.length);
  await answerAll();
  await expect.poll(() => done, WOKEN).toHaveLength(ids.length);
  expect(new Set(done)).toEqual(new Set(ids));
}, 90_000);

test("a parent at the broker says what it waits for, and outlives a drain and obeys a cancel", async () => {
  const { mesh, host, open, answerAll, done, instance } = await openShop();
  const tasks = await Promise.all(upTo(4).map((n) => mesh.submit(Shop, "run", `order ${n}`)));
  const departed = async () => {
    const all = await Promise.all(tasks.map((task) => task.status()));
    return all.filter(({ waitsFor }) => waitsFor?.code === "WAITING");
  };
  await expect.poll(open, WOKEN).toHaveLength(4);
  await expect.poll(departed, WOKEN).toHaveLength(3);
  const [first] = await departed();
  expect(first).toMatchObject({
    attempt: 1,
    waitsFor: { message: expect.stringMatching(/its child/) },
  });
  await mesh.tasks.get(first!.id).cancel();
  await expect.poll(open, WOKEN).toHaveLength(3);

  await instance.drain();
  await answerAll();
  await host();
  await expect.poll(() => done, WOKEN).toHaveLength(3);
}, 90_000);
