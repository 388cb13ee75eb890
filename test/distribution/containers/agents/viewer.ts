// Runs in a container, and hosts the assistant `viewer`. Writes `ready`, and its peak memory when it is stopped.
import { assistant, serve } from "@plexus/assistant";
import { openModels } from "@plexus/llm";
import { connect, shutdownSignal } from "@plexus/mesh";

const mesh = await connect({ timeout: "60s", http: false });
const model = { model: "stub", baseUrl: process.env["PROVIDER"]!, price: { input: 1, output: 1 } };
await serve(mesh, assistant("viewer"), { llm: await openModels({ fleet: mesh, model }) });
console.log("ready");
await shutdownSignal();
console.log(`peak ${process.resourceUsage().maxRSS >> 10} MiB`);
await mesh.close();
