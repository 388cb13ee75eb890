import { agent, entity, journal, topic } from "@plexus/core";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";

const meshes = useMeshes();
const Seeds = topic("seeds", { schema: z.string(), durable: true });
const Beds = journal("beds", { events: { sown: z.string() } });
const Plot = entity("plot", {
  state: z.null(),
  initial: null,
  events: { sown: z.null() },
  fold: { sown: () => null },
  commands: { sow: { input: z.string(), output: z.void() } },
  partitions: 1,
});
const season = new StateGraph({ crop: z.string().default("") }, { name: "season" })
  .addNode("wait", async (_, context) => (await context.waitFor("sown"), {}))
  .addEdge(START, "wait")
  .addEdge("wait", END)
  .compile();
const Gardener = agent("gardener", {
  capabilities: { sow: { input: z.array(z.string()), output: z.void(), durable: true } },
});

test.for<[string, (mesh: Mesh, data: string, id: string) => Promise<unknown>]>([
  ["publish seeds", (mesh, data, id) => mesh.publish(Seeds, data, { id })],
  [
    "append beds",
    (mesh, data, id) => mesh.journal(Beds).append("a", { type: "sown", data }, { id }),
  ],
  ["send plot.sow", (mesh, data, id) => mesh.get(Plot, "a").sow.send(data, { id })],
  [
    "signal season",
    (mesh, data, id) => remoteGraph(mesh, season).signal("a", "sown", data, { id }),
  ],
])("%s warns once of one id with two values in one execution", async ([name, send]) => {
  const lines: string[] = [];
  const log = {
    ...silent,
    warn: (_: unknown, text = "") => void lines.push(text),
    child: () => log,
  };
  const mesh = await meshes.join({ log });
  if (name === "signal season") {
    await hostGraph(mesh, season);
    await remoteGraph(mesh, season).invoke({}, { thread: "a" });
  }
  await mesh.host(Gardener, {
    async sow(seeds) {
      for (const seed of seeds) await send(mesh, seed, "spring");
    },
  });
  async function warningsAfter(...seeds: string[]): Promise<string[]> {
    await (await mesh.submit(Gardener, "sow", seeds)).result();
    return lines.filter((line) => line.includes(`two values of "${name}"`));
  }
  expect(await warningsAfter("pea", "pea")).toEqual([]);
  expect(await warningsAfter("leek")).toEqual([]);
  expect(await warningsAfter("pea", "leek", "kale")).toEqual([expect.stringContaining("item.id")]);
});
