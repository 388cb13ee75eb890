import { MeshError } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../test/support/mesh.ts";
import { END, START, StateGraph, hostGraph, remoteGraph } from "../index.ts";

const meshes = useMeshes();
const patient = { timeout: 30_000 };

test("a caller gets a quick error, and a run without one waits, and then is a dead letter until it is continued", async () => {
  const open = new MeshError("BREAKER_OPEN", "no");
  const errors = [open, open, open, new Error("jammed")];
  const graph = new StateGraph({ page: z.number() }, { name: "press" })
    .addNode("print", async () => {
      if (errors.length > 0) throw errors.shift();
      return {};
    })
    .addEdge(START, "print")
    .addEdge("print", END)
    .compile();
  const mesh = await meshes.join();
  await hostGraph(mesh, graph);
  const [press, { deadLetters }] = [remoteGraph(mesh, graph), mesh.tasks];
  await expect(press.invoke({ page: 1 })).rejects.toMatchObject({ code: "BREAKER_OPEN" });
  expect(await deadLetters.list()).toEqual([]);
  await mesh.schedules.set("daily", { every: "365d", graph: "press", input: { page: 2 } });
  const thread = await mesh.schedules.trigger("daily");
  const letter = { message: expect.stringContaining("jammed") };
  await expect.poll(() => deadLetters.list(), patient).toMatchObject([letter]);
  await press.invoke(null, { thread });
  expect(await deadLetters.list()).toEqual([]);
});
