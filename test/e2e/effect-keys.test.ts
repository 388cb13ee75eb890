import { agent, topic, type EffectKey } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { Command, END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();
const retry = { attempts: 2, first: 1, max: 1 };
const Days = topic("days", { schema: z.null(), durable: true });
const Shop = agent("shop", {
  capabilities: { bill: { input: z.null(), output: z.void(), durable: { retry } } },
});
const Clerk = agent("clerk", { capabilities: { bill: { on: Days, durable: { retry } } } });

type Handler = (context: Pick<TaskContext, "effect">) => Promise<void>;

/** Starts one piece of work of each kind that records effects. */
const kinds: Record<string, (mesh: Mesh, handler: Handler) => Promise<unknown>> = {
  async task(mesh, handler) {
    await mesh.host(Shop, { bill: (_, context) => handler(context) });
    return mesh.submit(Shop, "bill", null);
  },
  async listener(mesh, handler) {
    await mesh.host(Clerk, { bill: (_, context) => handler(context) });
    return mesh.publish(Days, null);
  },
  async "named subscription"(mesh, handler) {
    await mesh.subscribe(Days, (_, context) => handler(context), { name: "bill" });
    return mesh.publish(Days, null);
  },
};

describe.for(Object.keys(kinds))("in a %s", (kind) => {
  test("each item keeps its result and idempotency key when a retry finds another list", async () => {
    const lists = [
      ["ada", "bob", "cy"],
      ["dee", "cy", "bob"],
    ];
    const keys: Record<string, string[]> = {};
    const booked = Promise.withResolvers<string[]>();
    await kinds[kind]!(await meshes.join(), async (context) => {
      const receipts = [];
      for (const customer of lists.shift()!) {
        const charge = (key: string) => {
          if ((keys[customer] ??= []).push(key) === 1 && customer === "cy") throw new Error("503");
          return `receipt of ${customer}`;
        };
        receipts.push(
          await context.effect(["order", customer], () => context.effect(["charge"], charge)),
        );
      }
      booked.resolve(receipts);
    });
    expect(await booked.promise).toEqual(["dee", "cy", "bob"].map((one) => `receipt of ${one}`));
    expect(Object.values(keys).map((all) => all.length)).toEqual([1, 1, 2, 1]);
    expect(new Set(Object.values(keys).flat()).size).toBe(4);
  });

  test.for([[["charge"]], ["charge"]] as const)(
    "%j twice makes a dead letter at once",
    async ([key]) => {
      const [mesh, charged] = [await meshes.join(), [] as string[]];
      await kinds[kind]!(mesh, async (context) => {
        for (const customer of ["ada", "bob"])
          await context.effect(key, () => charged.push(customer)).catch(() => 0);
      });
      await vi.waitFor(async () => {
        const [letter] = await mesh.tasks.deadLetters.list();
        expect(letter).toMatchObject({ attempts: 1, reason: "INVALID_CONTRACT" });
      }, 20_000);
      expect(charged).toEqual(["ada"]);
    },
  );
});

test("a direct call follows the same rule, and records nothing", async () => {
  const mesh = await meshes.join();
  const [ids, keys] = [[1, 2], new Set<string>()];
  await mesh.host(Shop, {
    async bill(_, context) {
      for (const id of ids)
        await context
          .effect(["order", id], () => context.effect("charge", (key) => keys.add(key)))
          .catch(() => 0);
    },
  });
  await mesh.get(Shop).bill(null);
  expect([...keys].every((key) => /:order@.+\/charge$/.test(key))).toBe(true);
  ids[1] = 1;
  await expect(mesh.get(Shop).bill(null)).rejects.toMatchObject({ code: "INVALID_CONTRACT" });
  expect(keys.size).toBe(3);
});

test("tool loops with keys keep their answers and approvals, whatever their prompts and order", async () => {
  const server = await models.server();
  server.always(({ messages }) => {
    const result = messages.find(({ role }) => role === "tool");
    if (result) return { kind: "reply", text: result.text };
    return { kind: "reply", toolCalls: [{ name: "pay", input: {} }] };
  });
  const llm = await models.open({ groups: { desk: { deployments: [deployment(server)] } } });
  const [customers, paid] = [["ada", "bob"], [] as string[]];
  const run = async (customer: string, effects: Pick<TaskContext, "effect">, key: EffectKey) => {
    const pay = tool("pay", {
      description: "Pays",
      input: z.object({}),
      approve: true,
      run: () => (paid.push(customer), `paid ${customer}`),
    });
    const ask = { prompt: `Pay ${Math.random()}`, tools: [pay] };
    return (await llm.run("desk", ask, { effects, key })).text;
  };
  const clerk = new StateGraph({ texts: z.record(z.string(), z.string()) }, { name: "clerk" })
    .addNode("work", async (_, ctx) => {
      const texts: Record<string, string> = {};
      for (const one of customers) texts[one] = await run(one, ctx, ["pay", one]);
      return { texts };
    })
    .addEdge(START, "work")
    .addEdge("work", END)
    .compile();
  const mesh = await meshes.join();
  await hostGraph(mesh, clerk);
  const graph = remoteGraph(mesh, clerk);
  await graph.invoke({}, { thread: "t" });
  customers.reverse();
  await graph.invoke(new Command({ resume: "yes" }), { thread: "t" }); // was asked for ada
  const { output } = await graph.invoke(new Command({ resume: "no" }), { thread: "t" });
  expect([paid, output.texts["ada"], server.count]).toEqual([
    ["ada"],
    expect.stringContaining("paid ada"),
    4,
  ]);
  await expect(run("cy", undefined as never, ["pay"])).rejects.toThrow("needs a handler's");
});
