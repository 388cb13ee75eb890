import { connect, shutdownSignal } from "@plexus/mesh";
import { hostCollector } from "./collecting.ts";

// Arguments: what it calls itself, the URL of the bank, and a file of credentials if it needs one.
const [by, bank, creds] = process.argv.slice(2) as [string, string, string?];
await using mesh = await connect({ http: false, ...(creds && { creds }) });
await hostCollector(mesh, by, bank);
console.log("ready");
await shutdownSignal();
