// Serves the assistants `support` and `miner`, which work in the background. Arguments: the model's URL, "hang" or "finish",
// and optionally the time at which its clock starts.
import { assistant, serve } from "@plexus/assistant";
import { openModels, tool } from "@plexus/llm";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

const [baseUrl, mode, time] = process.argv.slice(2) as [string, string, string?];
if (time) {
  const now = Date.now.bind(Date);
  const behindMs = now() - Number(time);
  Date.now = () => now() - behindMs;
}
const dig = tool("dig", {
  description: "Digs",
  input: z.object({}),
  background: true,
  async run() {
    console.log("digging");
    if (mode === "hang") await new Promise(() => undefined);
    return "gold";
  },
});
const blast = tool("blast", {
  description: "Blasts",
  input: z.object({}),
  background: true,
  approve: true,
  run: () => "rubble",
});
const miner = assistant("miner", { tools: [dig, blast] });
const support = assistant("support", {
  reminders: true,
  tools: [dig, blast, { assistant: "miner", background: true }],
});

await using mesh = await connect();
await using llm = await openModels({ fleet: mesh, model: { model: "stub", baseUrl } });
const serving = { llm, lease: "1s", drainTimeout: "500ms" } as const;
await using hosts = new AsyncDisposableStack();
hosts.use(await serve(mesh, miner, serving));
hosts.use(await serve(mesh, support, serving));
console.log("ready");
await shutdownSignal();
