import { connect, shutdownSignal } from "plexus";
import { Clerk } from "./contracts.ts";

await using mesh = await connect();
await mesh.host(Clerk, { file: (text) => text });
await shutdownSignal();
