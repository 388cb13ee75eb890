// A few rules in the place of a language model, so that the project runs without a key.
import { sleep, state, type Mesh } from "plexus";
import { z } from "zod";

/** The switch of outage.ts. The broker keeps it, so all processes see it. */
export const Outage = state("outage", { schema: z.boolean() });

const ANSWER_MS = 1_000;

function categoryOf(text: string): string {
  if (/refund|cancel/i.test(text)) return "refund";
  if (/change|modify|upgrade/i.test(text)) return "change";
  return /book/i.test(text) ? "booking" : "other";
}

/** A model object of the AI SDK's specification, or undefined where PLEXUS_LLM_MODEL has to name the model. */
export function standIn(mesh: Mesh) {
  const { PLEXUS_LLM_MODEL, NODE_ENV, ALLOW_STAND_IN } = process.env;
  if (PLEXUS_LLM_MODEL || (NODE_ENV === "production" && ALLOW_STAND_IN !== "1")) return undefined;
  console.log("a stand-in answers, not a language model: set PLEXUS_LLM_MODEL in .env");
  return {
    specificationVersion: "v4" as const,
    provider: "rules",
    modelId: "stand-in",
    supportedUrls: {},
    price: { input: 0, output: 0 },
    async doGenerate({ prompt, abortSignal }: { prompt: unknown[]; abortSignal?: AbortSignal }) {
      if ((await mesh.state(Outage).get("on", { consistency: "leader" }))?.value) {
        throw Object.assign(new Error("The stand-in's outage is on."), { statusCode: 500 });
      }
      await sleep(ANSWER_MS, abortSignal);
      const category = categoryOf(JSON.stringify(prompt.at(-1)));
      const reply = `[stand-in] We have filed your message under "${category}".`;
      return {
        content: [{ type: "text", text: JSON.stringify({ category, reply }) }],
        finishReason: { unified: "stop" },
        usage: { inputTokens: { total: 0 }, outputTokens: { total: 0 } },
        warnings: [],
      };
    },
    doStream: () => Promise.reject(new Error("The stand-in does not stream.")),
  };
}
