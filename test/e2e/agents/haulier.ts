// Hosts the haulier of that name, which hauls at that cost, until SIGTERM. Writes `ready` and what it is told.
// With a third argument `stuck` it never ends a haul.
import { connect, shutdownSignal } from "@plexus/mesh";
import { hostHaulier } from "./hauling.ts";

const [name = "", cost = "", mood] = process.argv.slice(2);
const ended = shutdownSignal();
await using mesh = await connect({ name });
await using hosted = await hostHaulier(mesh, name, Number(cost), console.log, mood === "stuck");
console.log("ready");
await ended;
await hosted.drain();
