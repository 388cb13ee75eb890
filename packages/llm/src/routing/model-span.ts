// OpenTelemetry's GenAI conventions 0.1.0. Prompts and answers are in the log of calls, never in a span.
import { beginSpan } from "@plexus/core";
import type { Answer } from "../answers/answer.ts";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import { familyOf } from "../providers/families/table.ts";
import type { Deployment } from "./deployment.ts";
import type { Group } from "./group.ts";

/** OpenTelemetry's name for a deployment's provider. An unknown gateway is named after its wire format. */
function providerName(spec: DeploymentSpec): string {
  const { name, spanName = name } = familyOf(spec);
  if (name !== "openai-compatible") return spanName;
  return spec.sdkModel?.provider.split(".")[0] ?? "openai";
}

/** Starts the span of a model call. Returns a function that ends the span, or undefined if the trace is not recorded. */
export function beginModelSpan(
  client: string,
  agent: string,
  group: Group,
  deployments: readonly Deployment[],
  embeds = false,
): ((answer: Answer | undefined, error?: unknown) => void) | undefined {
  const first = group.deployments[0]!.spec;
  const operation = embeds ? "embeddings" : "chat";
  const span = beginSpan(
    () => ({
      name: `${operation} ${first.model}`,
      kind: "client",
      attributes: {
        "gen_ai.operation.name": operation,
        "gen_ai.agent.name": agent,
        "gen_ai.provider.name": providerName(first),
        "gen_ai.request.model": first.model,
        "plexus.model_group": group.name,
      },
    }),
    { client },
  );
  if (span === undefined) return undefined;
  return (answer, error) => {
    if (answer === undefined) return span.fail(error);
    const spec = deployments.find(({ id }) => id === answer.model)?.spec ?? first;
    const { model } = spec;
    span.name = `${operation} ${model}`;
    span.set({
      "gen_ai.provider.name": providerName(spec),
      "gen_ai.request.model": model,
      "gen_ai.response.model": model,
      "gen_ai.usage.input_tokens": answer.usage.inputTokens,
      "gen_ai.usage.output_tokens": answer.usage.outputTokens,
      "gen_ai.usage.cache_read.input_tokens": answer.usage.cachedTokens || undefined,
      "gen_ai.usage.cache_write.input_tokens": answer.usage.cacheWriteTokens,
      "plexus.cost_usd": answer.costUsd,
      "plexus.unpriced": answer.unpriced,
      "plexus.attempts": answer.attempts,
      "plexus.cache": answer.cache,
    });
    span.end();
  };
}
