import { entity } from "@plexus/core";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { drainLimits } from "../../packages/mesh/src/base/drain-limits.ts";
import { fired, useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();

beforeEach(() => void vi.spyOn(drainLimits(undefined), "workMs", "get").mockReturnValue(500));
afterEach(() => void vi.restoreAllMocks());

/** A model whose answer takes longer than the drain's first limit and the time to release the leases. */
async function slowModel() {
  const server = await models.server({ latency: 5_000 });
  const llm = await models.open({ groups: { desk: { deployments: [deployment(server)] } } });
  const ask = async (signal: AbortSignal) => (await llm.generate("desk", "Hi", { signal })).text;
  return { server, ask };
}

test("a drain waits for the model call of a command, and cancels a command that only hangs", async () => {
  const Notes = entity("notes", {
    state: z.number(),
    initial: 0,
    events: { noted: z.string() },
    fold: { noted: (count) => count + 1 },
    commands: {
      note: { input: z.void(), output: z.string() },
      hang: { input: z.void(), output: z.string() },
    },
    partitions: 1,
  });
  const { server, ask } = await slowModel();
  let hangs = 0;
  const host = async (name: string) =>
    (await meshes.join()).host(Notes, {
      note: async (_, context) => (context.emit("noted", await ask(context.signal)), name),
      hang: async (_, { signal }) => (
        hangs++ === 0 && (await fired(signal), signal.throwIfAborted()),
        name
      ),
    });
  const [old, client] = [await host("old"), await meshes.join()];
  const hanging = client.get(Notes, "b").hang();
  const sent = await client.get(Notes, "a").note.send();
  await expect.poll(() => [server.count, hangs]).toEqual([1, 1]);
  await Promise.all([old.drain(), host("new")]);
  expect([await sent.result(), await hanging, server.count]).toEqual(["old", "new", 1]);
});

test("a drain waits for a node that asks a model outside an effect", async () => {
  const { server, ask } = await slowModel();
  const graphOf = (name: string) =>
    new StateGraph({ by: z.string() }, { name: "asking" })
      .addNode("ask", async (_, { signal }) => (await ask(signal), { by: name }))
      .addEdge(START, "ask")
      .addEdge("ask", END)
      .compile();
  const old = await hostGraph(await meshes.join(), graphOf("old"));
  const run = remoteGraph(await meshes.join(), graphOf("")).invoke({ by: "" });
  await expect.poll(() => server.count).toBe(1);
  await Promise.all([old.drain(), hostGraph(await meshes.join(), graphOf("new"))]);
  expect([await run, server.count]).toMatchObject([{ output: { by: "old" } }, 1]);
});
