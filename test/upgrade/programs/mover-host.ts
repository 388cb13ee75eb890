// Hosts the mover until it is told to end, and prints what its tool does. Arguments: the models'
// URL, a word for this process, and how its loops are keyed. The process "old" never packs a piano.
import { tool } from "@plexus/llm";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";
import { openDesk } from "./loops.ts";
import { Mover } from "./mover.ts";

const [url, who, keys] = process.argv.slice(2);
const pack = tool("pack", {
  description: "Packs",
  input: z.object({ what: z.string() }),
  async run({ what }, { key }) {
    console.log(`did ${what} under ${key}`);
    if (who === "old" && what.endsWith("piano")) await new Promise(() => undefined);
    return `${what} by ${who}`;
  },
});

await using mesh = await connect();
await using llm = await openDesk(url!);
await mesh.host(Mover, {
  async move(prompts, effects) {
    const texts: string[] = [];
    for (const prompt of prompts) {
      const key = prompts.length > 1 ? (["llm", prompt] as const) : (["llm"] as const);
      const options = { effects, toolTimeout: "1h" as const, ...(keys === "keys" && { key }) };
      texts.push((await llm.run("desk", { prompt, tools: [pack] }, options)).text);
    }
    return texts;
  },
});
console.log("ready");
await shutdownSignal();
