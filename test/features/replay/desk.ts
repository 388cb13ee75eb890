// A listener with tools, and a stand-in model that makes the calls that each event lists.
import { randomInt, randomUUID } from "node:crypto";
import { agent, state, topic } from "@plexus/core";
import { languageModel } from "@plexus/frameworks";
import { openModels, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";

const Call = z.object({ name: z.string(), input: z.looseObject({}), output: z.string() });
const Job = z.object({
  id: z.string(),
  form: z.enum(["durable", "single", "generate", "stream", "foreign"]),
  steps: z.array(z.array(Call)),
});
export type Job = z.infer<typeof Job>;
type Steps = Job["steps"];

export const Jobs = topic("jobs.{id}", { schema: Job, durable: true });
const Replies = topic("replies", { schema: z.string(), durable: true });
const Settings = state("settings", { schema: z.boolean() });
const Unused = state("unused", { schema: z.boolean() });
const Desk = agent("desk", { capabilities: { work: { on: { topic: Jobs, from: "all" } } } });

const ESCALATE = { name: "escalate", input: {}, output: "" };
const CHANGES: Record<string, (steps: Steps) => Steps> = {
  tool: (steps) => [...steps.slice(0, -1), [ESCALATE]],
  amount: (steps) =>
    JSON.parse(JSON.stringify(steps), (key, value) => (key === "amount" ? value + 1 : value)),
  dropped: (steps) => steps.slice(1),
  added: (steps) => [...steps, [ESCALATE]],
  twice: (steps) => [...steps, ...steps.slice(-1)],
  together: (steps) => [steps.flat().toReversed()],
  none: () => [],
};

type Prompt = { role: string; content: { text?: string; output?: { value: unknown } }[] }[];

/** Has new call ids and other words in each answer. Complains of a result that is not its call's. */
function answer(prompt: Prompt) {
  const steps = JSON.parse(prompt[0]!.content[0]!.text!) as Steps;
  const heard = prompt.filter(({ role }) => role === "tool");
  const isRight = heard.every(({ content }, step) =>
    content.every(({ output }, at) => output?.value === `= ${steps[step]![at]!.output}`),
  );
  const calls = (isRight ? steps[heard.length] : [{ name: "complain", input: {} }])?.map((one) => ({
    type: "tool-call",
    toolCallId: randomUUID(),
    toolName: one.name,
    input: JSON.stringify(one.input),
  }));
  const text = `We have ${["done", "handled", "finished"][randomInt(3)]} that (${randomInt(1e9).toString(36)}).`;
  return {
    content: calls ?? [{ type: "text", text }],
    finishReason: { unified: calls ? "tool-calls" : "stop" },
    usage: { inputTokens: { total: 1 }, outputTokens: { total: randomInt(1, 99) } },
    warnings: [],
  };
}

const model = {
  specificationVersion: "v4" as const,
  provider: "rules",
  modelId: "stand-in",
  supportedUrls: {},
  price: { input: 0, output: 1 },
  doGenerate: async ({ prompt }: { prompt: unknown[] }) => answer(prompt as Prompt),
  async doStream({ prompt }: { prompt: unknown[] }) {
    const { content, ...end } = answer(prompt as Prompt);
    return { stream: ReadableStream.from([...content, { type: "finish", ...end }]) };
  },
};

/** @param changes by job or for `*`. With them, a tool or an approval ends the process. */
export async function hostDesk(mesh: Mesh, changes?: Record<string, string>) {
  const act = <T>(result: T): T => (changes ? process.exit(9) : result);
  const llm = await openModels({ fleet: mesh, model, maxTokens: 100 });
  if (changes?.["*"] === "early") await mesh.publish(Replies, "started");
  await mesh.host(Desk, {
    async work({ id, form, steps }, context) {
      const change = changes?.[id] ?? changes?.["*"] ?? "";
      await mesh.state(change === "state" ? Unused : Settings).get("muted");
      if (change === "schema") await context.effect(["ask"], () => 1, { schema: z.string() });
      if (change === "keys") await mesh.state(Settings).keys();
      const prompt = JSON.stringify(CHANGES[change]?.(steps) ?? steps);
      const left = steps.flat();
      const names = [...new Set([...left, ESCALATE].map(({ name }) => name))];
      const input = z.looseObject({});
      const run = () => act(`= ${left.shift()?.output}`);
      const guarded = { unguarded: [], guarded: names }[change] ?? ["pay"];
      const tools = names.map((name) =>
        tool(name, { description: name, input, approve: guarded.includes(name), run }),
      );
      const remote = change === "mcp" && {
        providerOptions: { anthropic: { mcpServers: [{ name: "shop" }] } },
      };
      const options = { maxSteps: 50, onApproval: () => act(true) };
      if (form === "durable") {
        const { text } = await llm.run(
          "desk",
          { prompt, tools, ...remote },
          { ...options, effects: context, key: ["ask", id] },
        );
        return context.emit(Replies, text);
      }
      await context.effect(["ask"], async () => {
        if (form === "single") return llm.run("desk", { prompt, tools }, options);
        if (form === "foreign") return { id: randomUUID(), label: change || "bug" };
        const { generateText, streamText } = await import("ai");
        const own = Object.fromEntries(
          names.map((one) => [one, { inputSchema: input, execute: run }]),
        );
        const ask = { model: languageModel(llm, "desk"), prompt, tools: own, ...remote };
        return form === "stream" ? streamText(ask).text : (await generateText(ask)).text;
      });
    },
  });
  return llm;
}
