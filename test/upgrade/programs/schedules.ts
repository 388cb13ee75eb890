// `host` hosts an agent. `set` sets a schedule and prints its state. `serve` fires all schedules without being a host.
import { agent } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";

const run = { input: z.any(), output: z.void(), durable: true } as const;
const Chore = agent("chore-3", { capabilities: { run } });
const mesh = await connect();
if (process.argv[2] === "host") await mesh.host(Chore, { run: () => undefined });
else if (process.argv[2] === "serve") mesh.schedules.serve();
else
  console.log(
    (await mesh.schedules.set("old", { agent: Chore, capability: "run", every: "1d" })).state,
  );
console.log("ready");
