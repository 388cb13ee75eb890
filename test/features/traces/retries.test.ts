import { agent, topic, type Budget } from "@plexus/core";
import { explain } from "@plexus/gateway/why";
import { openModels, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { upTo, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 30_000 };
const Rumors = topic("rumors", { schema: z.number(), durable: true });
const Pages = topic("pages", { schema: z.number(), durable: true });
const counts = (mesh: Mesh) => expect.poll(async () => (await mesh.tasks.search()).counts, PATIENT);
const retry = (...args: string[]) =>
  plexus(["dlq", "retry", ...args, "--server", meshes.broker.url, "--mesh", meshes.name]);
const listener = (budget: Budget) =>
  agent("gossip", { capabilities: { hear: { on: { topic: Rumors, budget } } } });

test.each([{ calls: 6 }, { calls: 6, usd: 1 }])(
  "a loop with %j ends again after a retry",
  async (budget) => {
    const mesh = await meshes.join();
    let runs = 0;
    await mesh.host(listener(budget), {
      hear(n, context) {
        runs++;
        for (const _ of upTo(3)) context.emit(Rumors, n + 1);
      },
    });
    await mesh.publish(Rumors, 0);
    await counts(mesh).toMatchObject({ completed: 2, dead: 5 });
    const { stderr } = await retry("--all", "--yes");
    expect(stderr).toContain("share one fresh budget");
    const open = async () =>
      (await mesh.topics.lag(Rumors)).map((one) => one.pending + one.ackPending);
    await expect
      .poll(async () => (await mesh.tasks.search()).total, PATIENT)
      .toBeGreaterThanOrEqual(22);
    await expect.poll(open, PATIENT).toEqual([0]);
    expect(runs - 7).toBeGreaterThan(0);
    expect(runs - 7).toBeLessThanOrEqual(6);
  },
);

test("a fan-out that has met its budget goes on", async () => {
  const mesh = await meshes.join();
  await mesh.host(agent("reader", { capabilities: { read: { on: Pages } } }), { read() {} });
  await mesh.host(listener({ calls: 3 }), {
    hear: (n, context) => upTo(n).forEach((page) => context.emit(Pages, page)),
  });
  await mesh.publish(Rumors, 10);
  await counts(mesh).toMatchObject({ dead: 1 });
  expect((await retry("--all", "--yes")).stdout).toBe("retried 1\n");
  await counts(mesh).toMatchObject({ completed: 11 });
});

const durable = { retry: { attempts: 1 } };
const Till = agent("till", {
  capabilities: { sell: { input: z.null(), output: z.unknown(), durable } },
});

async function deadTask(mesh: Mesh) {
  const task = await mesh.submit(Till, "sell", null);
  await counts(mesh).toMatchObject({ dead: 1 });
  return task.id;
}

test.each(["key", "string"])(
  "a retry asks again by %s, and charges once",
  async (form) => {
    const [mesh, keys, charges] = [await meshes.join(), [] as string[], [] as number[]];
    const named = (name: string) => (form === "key" ? ([name, 7] as const) : name) as "name";
    await mesh.host(Till, {
      async sell(_, context) {
        const answer = await context.effect(named("ask"), (key) => `answer ${keys.push(key)}`);
        await context.effect(named("charge"), () => charges.push(5));
        if (answer !== "answer 3") throw new Error("Unreadable.");
        return answer;
      },
    });
    const id = await deadTask(mesh);
    const fails = () => expect(mesh.tasks.get(id).result()).rejects.toThrow("Unreadable");
    expect((await retry(id, "--run", "asc")).stderr).toContain(
      "The recorded effects are: ask, charge",
    );
    const unconfirmed = await retry(id, "--run", "ask");
    expect(unconfirmed.code).toBe(2);
    expect(unconfirmed.stderr).toMatch(/runs again: ask\nkept: +charge, although.*\n.*--yes/);
    await retry(id, "--run", "ask", "--yes");
    await fails();
    await retry(id);
    await fails();
    expect(keys).toHaveLength(2);
    await retry("--all", "--yes", "--run", "ask");
    expect(await mesh.tasks.get(id).result()).toBe("answer 3");
    expect([new Set(keys).size, charges]).toEqual([3, [5]]);
    const steps = JSON.stringify((await explain(mesh, id)).parts);
    expect(steps).toMatch(/Replaced by a retry.*answer 1.*After the retry.*answer 3/);
  },
  60_000,
);

test("a loop that is asked again repeats no tool call, and makes its new ones", async () => {
  const [mesh, ran] = [await meshes.join(), [] as string[]];
  await using provider = await startModelServer();
  await using llm = await openModels({ model: { model: "stub", baseUrl: provider.url } });
  const tools = ["pay", "mail"].map((name) =>
    tool(name, { description: name, input: z.object({}), run: () => `${ran.push(name)}` }),
  );
  await mesh.host(Till, {
    async sell(_, effects) {
      const { text } = await llm.run(
        "till",
        { prompt: "Go.", tools },
        { effects, key: ["ask", 1] },
      );
      if (text !== "Sold.") throw new Error("Unreadable.");
      return text;
    },
  });
  const answer = (text: string, ...names: string[]) => {
    for (const name of names)
      provider.next({ kind: "reply", toolCalls: [{ id: text + name, name, input: {} }] });
    provider.next({ kind: "reply", text });
  };
  answer("Hm", "pay");
  const id = await deadTask(mesh);
  answer("Sold.", "mail", "pay");
  const { stderr } = await retry(id, "--run", "ask", "--yes");
  expect(stderr).toMatch(/kept: +ask.1.model\nkept: +ask.1.tool.0\nruns again: ask.2.model/);
  expect(await mesh.tasks.get(id).result()).toBe("Sold.");
  expect(ran).toEqual(["pay", "mail"]);
});
