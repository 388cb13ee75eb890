// Hosts nothing, so it serves no HTTP.
import { connect, shutdownSignal } from "plexus";
import { Ticks } from "./contracts.ts";

const stopped = shutdownSignal();
await using mesh = await connect();
await mesh.publish(Ticks, 1);
console.log("published");
await stopped;
