// The schema of an effect in each kind of work but tasks, which misfit-record.test.ts has.
import { entity, topic } from "@plexus/core";
import type { TaskContext } from "@plexus/mesh";
import { testContext } from "@plexus/mesh/testing";
import { END, START, StateGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();
const MISFIT = { code: "INVALID_OUTPUT", message: expect.stringContaining('"price"') };

async function hiding(context: Pick<TaskContext, "effect">): Promise<void> {
  await context.effect(["price"], () => "4", { schema: z.number() }).catch(() => 0);
}

test("a result that does not fit fails a node", async () => {
  const graph = new StateGraph({ price: z.number() })
    .addNode("quote", (_, context) => hiding(context))
    .addEdge(START, "quote")
    .addEdge("quote", END)
    .compile();
  await expect(graph.invoke({ price: 0 })).rejects.toMatchObject(MISFIT);
});

test("it makes a dead letter of a named subscription's event", async () => {
  const mesh = await meshes.join();
  const Orders = topic("orders", { schema: z.string(), durable: true });
  await mesh.subscribe(Orders, (_, context) => hiding(context), { name: "pricing" });
  await mesh.publish(Orders, "pen");
  await expect
    .poll(() => mesh.tasks.deadLetters.list(), { timeout: 20_000 })
    .toMatchObject([{ reason: "INVALID_OUTPUT" }]);
});

test("it fails a handler's unit test", async () => {
  const context = testContext();
  await hiding(context);
  expect(() => context.events).toThrow('The effect "price" has run');
});

test("it fails an entity's command, which records no event", async () => {
  const Till = entity("till", {
    state: z.number(),
    initial: 0,
    events: { sold: z.object({}) },
    fold: { sold: (count) => count + 1 },
    commands: {
      sell: { input: z.void(), output: z.void() },
      count: { input: z.void(), output: z.number() },
    },
  });
  const mesh = await meshes.join();
  await mesh.host(Till, {
    async sell(_, context) {
      await hiding(context);
      context.emit("sold", {});
    },
    count: (_, context) => context.state,
  });
  await expect(mesh.get(Till, "north").sell()).rejects.toMatchObject(MISFIT);
  expect(await mesh.get(Till, "north").count()).toBe(0);
});

test("an effect with a string for its key is checked too", async () => {
  const pricing = testContext().effect("price", () => 1, { schema: z.string() });
  await expect(pricing).rejects.toMatchObject({ code: "INVALID_OUTPUT" });
});
