import { assistant, conversation, serve } from "@plexus/assistant";
import { agent, entity, journal, state, topic } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { scriptedModel, type ScriptStep } from "@plexus/testing";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { z } from "zod";

/** An order passes these kinds of work. Each starts the next, except that a conversation's turn lies between the run and the job. */
export const STAGES = [
  "task",
  "listener",
  "subscription",
  "command",
  "follower",
  "run",
  "job",
] as const;

const BRIEF = { drainTimeout: 100 };
const MODEL_CALLS = 10_000;
const durable = { ackWait: "3s" } as const;
const text = { schema: z.string(), durable: { partitions: 2 }, key: (one: string) => one };

const Placed = topic("placed", text);
const Packed = topic("packed", text);
const Shipped = journal("shipped", { events: { shipped: z.null() } });
const Depot = entity("depot", {
  partitions: 1,
  lease: "2s",
  state: z.null(),
  initial: null,
  events: { shipped: z.null() },
  fold: { shipped: () => null },
  commands: { ship: { input: z.string(), output: z.null() } },
});
export const Desk = agent("desk", {
  capabilities: {
    place: { input: z.string(), output: z.null(), durable },
    pack: { on: Placed, durable },
    count: { input: z.number(), output: z.null(), durable },
  },
});

// Each stage leaves the receipt `<order>-<stage>` in all four of these.
export const Events = topic("receipts", text);
export const Entries = journal("receipts", { events: { issued: z.null() } });
export const Keys = state("receipts", { schema: z.boolean() });
export const Commands = entity("receipts", {
  partitions: 1,
  lease: "2s",
  state: z.array(z.string()),
  initial: [],
  events: { issued: z.string() },
  fold: { issued: (all, one) => [...all, one] },
  commands: {
    issue: { input: z.string(), output: z.null() },
    read: { input: z.null(), output: z.array(z.string()) },
  },
});

/** Two keys that quick tasks overwrite: the submitter sets `asked` before each task, and the task sets `counted`. */
export const Counter = state("counter", { schema: z.number() });

const step: ScriptStep = ({ messages }) => {
  const order = /^Deliver (\w+)$/.exec(messages.at(-1)!.text)?.[1];
  return order ? { toolCalls: [{ name: "deliver", input: { order } }] } : "Done.";
};

/** Hosts all stages. @param delivered is called at the end of an order's last stage */
export async function hostShop(mesh: Mesh, delivered: (order: string) => void) {
  const issue = async (order: string, stage: (typeof STAGES)[number]): Promise<null> => {
    const id = `${order}-${stage}`;
    await Promise.all([
      mesh.publish(Events, id, { id }),
      mesh.journal(Entries).append(id, { type: "issued", data: null }),
      mesh.state(Keys).set(id, true),
      mesh.get(Commands, "all").issue.send(id, { id }),
    ]);
    return null;
  };
  const deliver = tool("deliver", {
    description: "Delivers an order",
    input: z.object({ order: z.string() }),
    background: true,
    run: ({ order }) => issue(order, "job").then(() => delivered(order)),
  });
  const model = scriptedModel(Array.from({ length: MODEL_CALLS }, () => step));
  const courier = assistant("courier", { model, tools: [deliver], title: false });
  const graph = new StateGraph({ order: z.string() }, { name: "bill" })
    .addNode("bill", async ({ order }, context) => {
      await context.effect("receipt", () => issue(order, "run"));
      const chat = conversation(mesh, courier, order);
      await context.effect("tell", () => chat.send(`Deliver ${order}`, { id: order }).accepted);
      return {};
    })
    .addEdge(START, "bill")
    .addEdge("bill", END)
    .compile();

  await mesh.host(
    Commands,
    {
      issue: (id, context) => (context.emit("issued", id), null),
      read: (_, context) => context.state,
    },
    BRIEF,
  );
  const served = await serve(mesh, courier, { ...BRIEF, lease: "2s" });
  await hostGraph(mesh, graph, { ...BRIEF, lease: "2s" });
  await mesh.journal(Shipped).follow(
    async ({ key: order }) => {
      await issue(order, "follower");
      await remoteGraph(mesh, graph).invoke({ order }, { thread: order, id: order });
    },
    { name: "billing" },
  );
  await mesh.host(
    Depot,
    {
      async ship(order) {
        await issue(order, "command");
        await mesh.journal(Shipped).append(order, { type: "shipped", data: null });
        return null;
      },
    },
    BRIEF,
  );
  await mesh.subscribe(
    Packed,
    async (order, context) => {
      await context.effect("receipt", () => issue(order, "subscription"));
      await mesh.get(Depot, order).ship.send(order, { id: order });
    },
    { name: "shipping", ...durable },
  );
  await mesh.host(
    Desk,
    {
      async place(order, context) {
        await context.effect("receipt", () => issue(order, "task"));
        await mesh.publish(Placed, order, { id: order });
        return null;
      },
      async pack(order, context) {
        await context.effect("receipt", () => issue(order, "listener"));
        await mesh.publish(Packed, order);
      },
      count: (n) =>
        mesh
          .state(Counter)
          .set("counted", n)
          .then(() => null),
    },
    BRIEF,
  );
  return served;
}
