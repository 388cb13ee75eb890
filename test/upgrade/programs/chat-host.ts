// Serves the assistant `support` until it is told to end. Argument: the model's URL.
import { assistant, serve } from "@plexus/assistant";
import { openModels, tool } from "@plexus/llm";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

const [baseUrl] = process.argv.slice(2);
const camera = tool("camera", {
  description: "Takes a picture",
  input: z.object({}),
  run: () => ({ mediaType: "image/jpeg", data: Buffer.alloc(50_000, "\xFF\xD8\xFFold", "latin1") }),
});
const support = assistant("support", {
  tools: [camera],
  summary: { maxTokens: 1_000_000 },
});

await using mesh = await connect({ name: "old" });
const model = { model: "stub", baseUrl: baseUrl!, price: { input: 1, output: 1 } };
await using llm = await openModels({ fleet: mesh, model });
await using _ = await serve(mesh, support, { llm });
console.log("ready");
await shutdownSignal();
