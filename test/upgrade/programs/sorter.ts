// The listeners whose replays `ways-back.test.ts` runs. `plexus replay` starts this file.
import { agent, topic } from "@plexus/core";
import { openModels, tool } from "@plexus/llm";
import { connect, type Mesh } from "@plexus/mesh";
import { scriptedModel } from "@plexus/testing";
import { z } from "zod";

export const Letters = topic("letters", { schema: z.string(), durable: true });
const listener = { on: { topic: Letters, from: "all" }, output: z.string() } as const;
const Sorter = agent("sorter", { capabilities: { label: listener, weigh: listener } });

const scale = tool("scale", { description: "Weighs.", input: z.object({}), run: () => "20 g" });
const guess = () => ({ label: "invoice", score: Math.random() });
const step = ({ messages }: { messages: readonly unknown[] }) =>
  messages.length > 1 ? "20 g" : { toolCalls: [{ name: "scale", input: {} }] };

export async function hostSorter(mesh: Mesh) {
  const steps = Array.from({ length: 20 }, () => step);
  const model = scriptedModel(steps, { price: { input: 1, output: 1 } });
  const llm = await openModels({ fleet: mesh, maxTokens: 100, model });
  await mesh.host(Sorter, {
    label: (_, context) => context.effect(["ask"], () => guess().label),
    async weigh(prompt, context) {
      const options = { prompt, tools: [scale], effects: context, key: ["ask"] };
      return (await llm.run("sorter", options)).text;
    },
  });
  return llm;
}

if (process.env["SORTER_REPLAY"]) await hostSorter(await connect());
