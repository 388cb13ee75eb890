import { agent, topic } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { connect, type Mesh } from "@plexus/mesh";
import { z } from "zod";
import { Latencies } from "../latency.ts";
import { closedLoop } from "../load.ts";
import type { Site } from "../rounds.ts";
import { serve } from "../serve.ts";

const Note = z.object({ text: z.string() });
const Echo = agent("echo", { capabilities: { echo: { input: Note, output: Note } } });
const News = topic("news", { schema: Note, durable: true });
const note = { text: "x".repeat(300) };

let mesh: Mesh;
const join = async (site: Site) =>
  (mesh = await connect({ servers: site.servers, mesh: site.namespace, http: false }));

/** The gateway, or the agent behind it. */
const edge = {
  async host(site: Site) {
    await (await join(site)).host(Echo, { echo: (input) => input });
  },

  /** The last one says "over". */
  async publish(events: number) {
    for (let n = 1; n <= events; n++)
      await mesh.publish(News, n < events ? note : { text: "over" });
  },

  async serve(site: Site, hash: string) {
    const keys = [{ name: "bench", hash, agents: ["echo"], topics: ["news"] }];
    return (await startGateway(await join(site), { port: 0, topics: [News], callers: { keys } }))
      .url;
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

  async usage() {
    const { userCPUTime, systemCPUTime, maxRSS } = process.resourceUsage();
    return { cpuUs: userCPUTime + systemCPUTime, megabytes: (maxRSS * 1_024) / 1e6 };
  },
};

export type Edge = typeof edge;
serve(edge);
