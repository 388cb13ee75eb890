import { connect, shutdownSignal } from "plexus";
import { Researcher } from "../contracts.ts";
import { modelsFor } from "../models.ts";

const mesh = await connect({ name: "researcher" });
const llm = await modelsFor(mesh);
const hosted = await mesh.host(Researcher, {
  study: async (question) => (await llm.generate("researcher", question)).text,
});

await shutdownSignal();
await hosted.drain();
await llm[Symbol.asyncDispose](); // records what was spent
await mesh.close();
process.exit(); // ends the stub, if there is one
