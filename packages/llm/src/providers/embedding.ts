import { Failure } from "../base/failure.ts";
import type { AttemptOptions, ModelReply, ModelRequest } from "../base/model.ts";
import type { DeploymentSpec } from "./families/deployment-spec.ts";
import { toFailure, type FailureContext } from "./failure.ts";
import { wireOf } from "./families/table.ts";
import { reportedCost } from "./usage.ts";
import type { OpenModel } from "./wires/open-model.ts";

const BYTES_PER_TOKEN = 3; // errs towards too many tokens when the provider reports no count

/** Makes one attempt to embed a request's messages. Throws a `Failure`. */
export async function embedOnce(
  model: Pick<OpenModel, "doEmbed">,
  spec: DeploymentSpec,
  { messages }: ModelRequest,
  { signal }: AttemptOptions,
  context: FailureContext,
): Promise<ModelReply> {
  if (wireOf(spec) === "anthropic") {
    throw new Failure(
      "unsupported",
      "Anthropic has no embeddings: name another provider for them.",
    );
  }
  const values = messages.flatMap((one) => (one.role === "tool" ? [] : one.text));
  const { embeddings, usage, response } = await model
    .doEmbed({ values, abortSignal: signal })
    .then(undefined, (error: unknown) => Promise.reject(toFailure(error, context)));
  const size = embeddings[0]?.length;
  if (
    !size ||
    embeddings.length !== values.length ||
    embeddings.some((one) => one.length !== size)
  ) {
    throw new Failure("malformed", "the answer does not hold one vector for each text.");
  }
  // In OpenAI's format each vector carries the index of its text, which the SDK ignores.
  const body = (response?.body ?? {}) as { data?: { index?: number }[]; usage?: unknown };
  const vectors = embeddings
    .map((vector, i) => ({ vector, place: body.data?.[i]?.index ?? i }))
    .toSorted((a, b) => a.place - b.place)
    .map(({ vector }) => vector);
  const counted = Math.max(0, usage?.tokens ?? 0);
  const inputTokens = counted || Math.ceil(Buffer.byteLength(values.join("")) / BYTES_PER_TOKEN);
  const costUsd = reportedCost(context.family, body.usage, response?.headers);
  return {
    text: "",
    toolCalls: [],
    finishReason: "stop",
    vectors,
    usage: { inputTokens, outputTokens: 0, cachedTokens: 0, ...(!counted && { estimated: true }) },
    ...(costUsd === undefined ? {} : { costUsd }),
  };
}
