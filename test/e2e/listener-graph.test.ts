import { agent, topic } from "@plexus/core";
import {
  Command,
  END,
  START,
  StateGraph,
  graphTask,
  hostGraph,
  remoteGraph,
  taskThread,
} from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();

test("a listener that runs a graph sees the answer to its question, and publishes once although it runs again", async () => {
  const schema = z.object({ text: z.string() });
  const Tickets = topic("tickets", { schema, durable: true });
  const Notes = topic("notes", { schema, durable: true, subject: "shop.notes" });
  const Triage = agent("triage", { capabilities: { sort: { on: Tickets } } });
  const graph = new StateGraph({ text: z.string() }, { name: "refund" })
    .addNode("ask", async (_, context) => ({ text: String(await context.interrupt("Refund?")) }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  const mesh = await meshes.join();
  await hostGraph(mesh, graph);
  const follow = graphTask(mesh, graph);
  const [notes, ids] = [[] as string[], [] as string[]];
  await mesh.subscribe(Notes, ({ text }) => void notes.push(text), { from: "all" });
  await mesh.host(Triage, {
    async sort(ticket, context) {
      ids.push(context.id);
      await mesh.publish(Notes, { text: "asked" });
      await mesh.publish(Notes, schema.parse(await follow(ticket, context)));
    },
  });
  await mesh.publish(Tickets, { text: "broken" });
  await expect.poll(() => ids.length, { timeout: 30_000 }).toBeGreaterThan(1);
  await remoteGraph(mesh, graph).invoke(new Command({ resume: "yes" }), {
    thread: taskThread(ids[0]!),
  });
  await expect.poll(() => notes, { timeout: 30_000 }).toEqual(["asked", "yes"]);
});
