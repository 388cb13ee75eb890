import { MeshError, journal } from "@plexus/core";
import { END, START, StateGraph, hostGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();

test("doctor names a waiting follower and a waiting run, each with a command that works", async () => {
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const details = { retryAfterMs: 600_000 };
  const fail = () => Promise.reject(new MeshError("BREAKER_OPEN", "Closed.", { details }));
  const [reader, host] = [await meshes.join(), await meshes.join()];
  const ledger = reader.journal(journal("ledger", { events: { paid: z.number() } }));
  await ledger.follow(fail, { name: "audit" });
  await ledger.append("key", { type: "paid", data: 1 });
  const graph = new StateGraph({}, { name: "press" })
    .addNode("print", fail)
    .addEdge(START, "print")
    .addEdge("print", END);
  await hostGraph(host, graph.compile());
  await host.schedules.set("daily", { every: "365d", graph: "press", input: {} });
  const thread = await host.schedules.trigger("daily");

  const doctor = async () => (await plexus(["doctor", "--json"], { env })).stdout;
  await expect
    .poll(doctor, { timeout: 40_000 })
    .toSatisfy((text: string) =>
      [
        /Follower ledger.audit waits at an event: provider .*Next: plexus journal ls/s,
        /workflow-press has 1 open run: provider .*Next: plexus workflow ls press/s,
      ].every((line) => line.test(text)),
    );
  expect((await plexus(["journal", "ls"], { env })).stdout).toContain("ledger");
  expect((await plexus(["workflow", "ls", "press", "--json"], { env })).stdout).toContain(thread);
});
