// Asks models as it is told to, as the agent of the name given. PLEXUS_TEST_MODELS: the options of openModels(), as JSON.
import { openModels, type ModelsOptions } from "@plexus/llm";
import { connect, shutdownSignal } from "@plexus/mesh";
import { hostAsker } from "./asking.ts";

const options = JSON.parse(process.env["PLEXUS_TEST_MODELS"]!) as ModelsOptions;

await using mesh = await connect({ name: "asker" });
await using llm = await openModels({ ...options, fleet: mesh });
await using hosted = await hostAsker(mesh, llm, process.argv[2]!, (usd) =>
  console.log(`charged ${usd}`),
);
const signaled = shutdownSignal();
console.log(`ready ${hosted.info.instance}`);
await signaled;
