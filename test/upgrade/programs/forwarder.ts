// Forwards a desk's tasks. Arguments: a file of credentials, and the service's address.
import { forward } from "@plexus/gateway";
import { connect, shutdownSignal } from "@plexus/mesh";
import { Desk, Vault } from "./forwarder-contracts.ts";

await using mesh = await connect({ creds: process.argv[2]!, http: false });
await mesh.agents.waitFor(Vault);
await mesh.host(Desk, { work: forward(process.argv[3]!, { calls: [Vault] }) });
console.log("ready");
await shutdownSignal();
