// Hosts only the entity, until it is told to end. Arguments: what it calls itself.
import { connect, shutdownSignal } from "@plexus/mesh";
import { hostAccount } from "./agents.ts";

await using mesh = await connect({ name: process.argv[2]! });
await hostAccount(mesh);
console.log("ready");
await shutdownSignal();
