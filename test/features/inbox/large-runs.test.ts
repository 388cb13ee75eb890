import { END, START, StateGraph, graphContract, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { inTurn, upTo, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes({ config: { max_pending: 8 * 2 ** 20 } });

test("every run is listed when the runs' last steps are larger than one answer of the broker", async () => {
  const question = { draft: "x".repeat(500_000) };
  const graph = new StateGraph({ done: z.boolean().default(false) }, { name: "review" })
    .addNode("ask", (_, context) => ({ done: context.interrupt(question, z.boolean()) }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  const mesh = await meshes.join();
  await hostGraph(mesh, graph);
  const threads = upTo(20).map((n) => `doc-${n}`);
  await inTurn(threads, (thread) => remoteGraph(mesh, graph).invoke({}, { thread }));
  const listed = await Array.fromAsync(
    (await meshes.join()).threads(graphContract("review")).list(),
  );
  expect(listed.toSorted()).toEqual(threads.toSorted());
});
