// Hosts everything until it is told to end. Arguments: what it calls itself; "archive" for that agent too.
import { connect, shutdownSignal } from "@plexus/mesh";
import { Archive } from "./contracts.ts";
import { hostEverything } from "./everything.ts";

const by = process.argv[2]!;
await using mesh = await connect({ name: by });
await hostEverything(mesh, by);
if (process.argv.includes("archive")) {
  await mesh.host(Archive, { keep: (text) => `kept ${text}` });
}
console.log("ready");
await shutdownSignal();
