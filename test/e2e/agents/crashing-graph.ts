import { connect, shutdownSignal } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph } from "@plexus/workflow";
import { z } from "zod";
import { scaled } from "../../support/time.ts";

/* Hosts a graph whose second node kills this process before any write can leave it. With `sleeps`, the node first waits for a timer. */

const graph = new StateGraph({ sleeps: z.boolean() }, { name: "crashing" })
  .addNode("fine", () => ({}))
  .addNode("poison", ({ sleeps }, context) => {
    if (sleeps) context.sleep(50);
    process.kill(process.pid, "SIGKILL");
  })
  .addEdge(START, "fine")
  .addEdge("fine", "poison")
  .addEdge("poison", END)
  .compile();

await using mesh = await connect({ http: false });
await hostGraph(mesh, graph, { lease: scaled(500) });
console.log("ready");
await shutdownSignal();
