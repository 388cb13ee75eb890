// Hosts the billing until it is told to end. Arguments: what it calls itself, and the ways of billing.ts.
import { connect, shutdownSignal } from "@plexus/mesh";
import { hostBilling } from "./billing.ts";

const [by, ...ways] = process.argv.slice(2);
await using mesh = await connect({ name: by! });
await hostBilling(mesh, by!, ways);
console.log("ready");
await shutdownSignal();
