// Hosts functions that run several agents, until it is told to end, and prints what their tools do.
// Arguments: the model's URL.
import { createOpenAI } from "@ai-sdk/openai";
import { Agent, OpenAIProvider, tool as openAiTool } from "@openai/agents";
import { connect, shutdownSignal } from "@plexus/mesh";
import { generateText, stepCountIs, tool, type ToolSet } from "ai";
import { z } from "zod";
import type * as Frameworks from "@plexus/frameworks";
import type * as AiSdk from "@plexus/frameworks/ai-sdk";
import type * as OpenAi from "@plexus/frameworks/openai-agents";

/** A release's build has only the sources of this package. */
function sourceOf<Module>(entry: string): Promise<Module> {
  const url = import.meta.resolve(`@plexus/frameworks${entry}`);
  return import(url.replace(/dist\/([\w-]+)\.js$/, "src/$1.ts")) as Promise<Module>;
}

const { hostRecorded } = await sourceOf<typeof Frameworks>("");
const { recorded } = await sourceOf<typeof AiSdk>("/ai-sdk");
const { recordedRun } = await sourceOf<typeof OpenAi>("/openai-agents");

const client = { baseURL: process.argv[2]!, apiKey: "none" };
const model = createOpenAI(client)("gpt-4.1-mini");
const inputSchema = z.object({ job: z.string() });
const did = (job: string) => (console.log(`did ${job}`), job);

async function ask(job: string): Promise<string> {
  const tools: ToolSet = {
    pack: tool({ inputSchema, execute: (given) => did(given.job) }),
    delegate: tool({ inputSchema, execute: (given) => ask(given.job) }),
  };
  const options = { model, tools, prompt: `Job ${job}`, stopWhen: stepCountIs(5) };
  return (await generateText(recorded(options))).text;
}

async function askFlaky(job: string, attempt: number): Promise<string> {
  const pack = openAiTool({
    name: "pack",
    description: "Packs",
    parameters: inputSchema,
    errorFunction: null,
    execute: (given) => (attempt === 1 ? Promise.reject(new Error(did("fail"))) : did(given.job)),
  });
  const clerk = new Agent({ name: "clerk", model: "gpt-4.1-mini", tools: [pack] });
  const runner = { modelProvider: new OpenAIProvider(client), tracingDisabled: true };
  return String(await recordedRun(clerk, `Job ${job}`, { runner }));
}

await using mesh = await connect();
await hostRecorded(
  mesh,
  "team",
  async (plan, { context }) => {
    const [how, ...jobs] = plan.split(" ");
    if (how === "flaky") return askFlaky(jobs[0]!, context.attempt);
    if (how === "parallel") return (await Promise.all(jobs.map(ask))).join();
    const texts: string[] = [];
    for (const job of jobs) texts.push(await ask(job));
    return texts.join();
  },
  { lease: "2s", retry: { attempts: 3, first: 1, max: 1 } },
);
console.log("ready");
await shutdownSignal();
