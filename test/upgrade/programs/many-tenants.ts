// `host` hosts an agent. `submit` runs a task for each of many tenants until one is refused.
import { agent, isMeshError } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";

const job = { input: z.number(), output: z.number() };
const Mill = agent("mill", { capabilities: { grind: { ...job, durable: true } } });
const mesh = await connect();
const grind = async (n: number) =>
  (await mesh.submit(Mill, "grind", n, { tenant: `farm-${n}` })).result();
if (process.argv[2] === "host") await mesh.host(Mill, { grind: (n) => n });
else {
  try {
    for (let n = 0; ; n++) await grind(n);
  } catch (error) {
    if (!isMeshError(error, "LIMIT_EXCEEDED")) throw error;
  }
}
console.log("ready");
