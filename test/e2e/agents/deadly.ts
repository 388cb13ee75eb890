import { writeSync } from "node:fs";
import { sleep, toMeshError } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph } from "@plexus/workflow";
import { z } from "zod";
import { DEATHS, Harvest, Mill, Sacks, Silo } from "../../support/deadly-work.ts";
import { scaled } from "../../support/time.ts";

/* Hosts work of several kinds. The piece named `deadly` kills the process. In the first two lives, it gives the others time to begin. */

const isEarly = Number(process.argv[2]) < 2;

async function work(name: string): Promise<null> {
  writeSync(1, `begun ${name}\n`);
  if (name === "deadly") {
    if (isEarly) await sleep(scaled(2_500));
    process.kill(process.pid, "SIGKILL");
  }
  await sleep(isEarly && name !== "ahead" ? 600_000 : 200);
  writeSync(1, `done ${name}\n`);
  return null;
}

const graph = new StateGraph({ name: z.string() }, { name: "bake" })
  .addNode("knead", async ({ name }) => (await work(name), {}))
  .addEdge(START, "knead")
  .addEdge("knead", END);

await using mesh = await connect({ http: false });
const order = async (name: string): Promise<string> => {
  const child = await mesh.submit(Mill, "grind", name, { key: name });
  return child.result().then(String, (error: unknown) => toMeshError(error).code);
};
await Promise.all([
  mesh.host(Mill, { grind: work, order }),
  mesh.host(Silo, { fill: work }),
  hostGraph(mesh, graph.compile(), { lease: scaled(1_000) }),
  mesh.subscribe(Sacks, ({ name }) => work(name), {
    name: "carry",
    ackWait: scaled(2_000),
    maxDeliveries: DEATHS,
  }),
  mesh.journal(Harvest).follow(({ data }) => work(data), { name: "count" }),
]);
console.log("ready");
await shutdownSignal();
