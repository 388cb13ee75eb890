import { connect, shutdownSignal } from "@plexus/mesh";
import { hostGraph } from "@plexus/workflow";
import { openRuns } from "./open-runs.ts";

await using mesh = await connect({ http: false });
await hostGraph(mesh, openRuns(mesh, process.argv[2] === "continues"));
console.log("ready");
await shutdownSignal();
