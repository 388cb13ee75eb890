import { connect, shutdownSignal } from "plexus";
import { Echo } from "./contracts.ts";

await using mesh = await connect();
await mesh.host(Echo, { surroundings: () => [process.env["GREETING"]!, ...process.argv.slice(2)] });
await shutdownSignal();
