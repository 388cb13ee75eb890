// Hosts a desk until SIGTERM: a supervisor over two talkers that are elsewhere. Writes `ready`.
import { connect, shutdownSignal } from "@plexus/mesh";
import { hostGraph } from "@plexus/workflow";
import { desk } from "./desk-graph.ts";
import { scaled } from "../../support/time.ts";

const ended = shutdownSignal();
await using mesh = await connect({ name: "desk" });
await using hosted = await hostGraph(mesh, desk(mesh), { lease: scaled(3_000) });
console.log("ready");
await ended;
await hosted.drain();
