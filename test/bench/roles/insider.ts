import { connect, type Mesh } from "@plexus/mesh";
import { Echo, News } from "../gateway/contracts.ts";
import { Latencies } from "../latency.ts";
import { closedLoop } from "../load.ts";
import type { Site } from "../rounds.ts";
import { serve } from "../serve.ts";

const note = { text: "x".repeat(300) };

let mesh: Mesh;
const join = async (site: Site) =>
  (mesh = await connect({ servers: site.servers, mesh: site.namespace, http: false }));

/** The agent behind the gateway, or a caller within the mesh. */
const insider = {
  async host(site: Site) {
    await (await join(site)).host(Echo, { echo: (input) => input });
  },

  /** The last one says "over". */
  async publish(events: number) {
    for (let n = 1; n <= events; n++)
      await mesh.publish(News, n < events ? note : { text: "over" });
  },

  async join(site: Site) {
    await (await join(site)).agents.waitFor(Echo);
  },

  async call(seconds: number) {
    const latencies = new Latencies();
    await closedLoop(1, seconds, async () => {
      const begun = performance.now();
      await mesh.get(Echo).echo(note);
      latencies.record(performance.now() - begun);
    });
    return latencies.percentiles();
  },
};

export type Insider = typeof insider;
serve(insider);
