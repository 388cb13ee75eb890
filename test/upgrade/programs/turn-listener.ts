import { MeshError, agent, topic } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

// A listener whose events end as the agent `judge` says. Its argument is its `afterDeadLetter`.

const Steps = topic("steps", { schema: z.number(), durable: true, key: () => "one" });
const Judge = agent("judge", {
  capabilities: { passes: { input: z.number(), output: z.boolean(), idempotent: true } },
});
const on = { topic: Steps, afterDeadLetter: process.argv[2] as "continue" | "wait" };
const mesh = await connect({ http: false });
await mesh.host(agent("walker", { capabilities: { walk: { on } } }), {
  async walk(n) {
    if (!(await mesh.get(Judge).passes(n, { timeout: "1m" })))
      throw new MeshError("INVALID_INPUT", "Refused.");
  },
});
console.log("ready");
await shutdownSignal();
await mesh.close();
