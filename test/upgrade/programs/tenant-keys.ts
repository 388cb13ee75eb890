// `host` hosts an agent. `submit <key> <tenant>` prints the id of the key's task.
// `name <key>` stores a decision and a schedule under that name.
import { agent } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";

const job = { input: z.string(), output: z.string(), durable: true } as const;
const Kiln = agent("kiln", { capabilities: { fire: job } });
const [role, key = "", tenant = ""] = process.argv.slice(2);
const mesh = await connect();
if (role === "host") {
  await mesh.host(Kiln, { fire: (_, { id }) => id });
  console.log("ready");
} else if (role === "name") {
  await mesh.decide("Fire?", { id: key, voters: { potter: () => "yes" } });
  await mesh.schedules.set(key, { agent: Kiln, capability: "fire", input: "pots", every: "1d" });
  console.log("stored both");
  await mesh.close();
} else {
  console.log(`task ${(await mesh.submit(Kiln, "fire", "pots", { key, tenant })).id}`);
  await mesh.close();
}
