// Hosts the worker until SIGTERM. Writes `ready <instance>`, what its handlers do, and `drained` at the end.
import { connect, shutdownSignal } from "@plexus/mesh";
import { hostWorker } from "./working.ts";

const ended = shutdownSignal(); // before anybody can know that it runs
await using mesh = await connect({ name: "worker" });
const hosted = await hostWorker(mesh, console.log, Number(process.env["DRAIN_TIMEOUT"] ?? 10_000));
console.log(`ready ${hosted.info.instance} ${hosted.info.http}`);
await ended;
await hosted.drain();
console.log("drained");
