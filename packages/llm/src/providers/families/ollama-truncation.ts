import { Failure } from "../../base/failure.ts";
import type { Message, Model, ModelReply, ModelRequest } from "../../base/model.ts";
import type { DeploymentSpec } from "./deployment-spec.ts";
import type { ProviderFamily } from "./family.ts";

/** A tokenizer splits a text like this before it merges bytes, so each piece is a token at least, however well the text compresses. */
const PIECE = /[^\n\p{L}\p{N}]?[\p{L}\p{M}]+|\p{N}{1,3}|[^\s\p{L}\p{N}]+/gu;
/** Scripts without spaces, whose tokens seldom have more than two or three characters. */
const UNSPACED = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}]{4}/gu;
/** Safety factor for tokenizers that split text differently. */
const MARGIN = 0.9;
/** Context sizes are multiples of this many tokens. */
const STEP = 1_024;
/** The most tokens that Ollama keeps from the start of a prompt, in addition to half a context. */
const KEPT = 5;
const ASK_MS = 5_000;
const OLLAMA_PORT = "11434";

/**
 * Detects silent truncation by Ollama, which answers a prompt that exceeds its context after dropping the oldest messages and cutting the
 * rest to the context or half of it (server/prompt.go, https://github.com/ollama/ollama/issues/17427). The reply then counts fewer tokens
 * than the prompt must have, and fails as `tooLong`. Models of other providers are returned unchanged.
 */
export function detectTruncation(
  model: Model,
  spec: DeploymentSpec,
  family: ProviderFamily,
): Model {
  const address = spec.baseUrl ?? family.baseUrl ?? "";
  if (family.name !== "ollama" && URL.parse(address)?.port !== OLLAMA_PORT) return model;

  const checked = async (request: ModelRequest, reply: ModelReply, signal: AbortSignal) => {
    const { inputTokens: counted, estimated } = reply.usage;
    if (estimated) return reply;
    const sizes = request.messages.map(leastTokens);
    const least = sizes.reduce((sum, size) => sum + size, 0);
    const atEdge = counted >= STEP && counted % STEP <= KEPT;
    if (least <= counted && !atEdge) return reply;
    const context = await contextOf(address, spec, signal);
    // In an embedding request each text gets the whole context window, so only the longest text matters.
    const [longest, read] = request.embed ? [Math.max(...sizes), 0] : [least, counted];
    const overflows = context !== undefined && (longest > context || read === context);
    // Some Ollama versions do not count cached tokens, so a low count alone proves nothing.
    if (!overflows && !(atEdge && least > counted)) return reply;
    const size = context === undefined ? "" : ` of ${context} tokens`;
    const text = `Ollama has cut the input to fit its context${size}, and read only ${counted} tokens. Shorten the input, or raise OLLAMA_CONTEXT_LENGTH or the model's num_ctx.`;
    return { ...reply, failure: new Failure("tooLong", text) };
  };

  return {
    ...model,
    generate: async (request, options) =>
      checked(request, await model.generate(request, options), options.signal),
    async *stream(request, options) {
      for await (const part of model.stream(request, options)) {
        if (part.type !== "end") yield part;
        else yield { type: "end", reply: await checked(request, part.reply, options.signal) };
      }
    },
  };
}

/** A lower bound on a message's tokens. It skips attachments, tool calls and earlier reasoning, which some chat templates omit. */
function leastTokens(message: Message): number {
  const texts =
    message.role === "tool"
      ? message.results.map(({ output }) =>
          typeof output === "string" ? output : JSON.stringify(output),
        )
      : [message.role === "assistant" ? message.text.split("</think>").at(-1) : message.text];
  const pieces = texts.join("\n").replaceAll(UNSPACED, " a ").match(PIECE)?.length ?? 0;
  return Math.floor(pieces * MARGIN);
}

/** Asks Ollama for the model's current context size ("List running models", https://docs.ollama.com/api/ps). Undefined if unknown. */
async function contextOf(
  address: string,
  { model, apiKey, headers }: DeploymentSpec,
  signal: AbortSignal,
): Promise<number | undefined> {
  try {
    const response = await fetch(address.replace(/(?:\/v1(?:\/.*)?|\/)?$/, "/api/ps"), {
      headers: { ...(apiKey && { authorization: `Bearer ${apiKey}` }), ...headers },
      signal: AbortSignal.any([signal, AbortSignal.timeout(ASK_MS)]),
      redirect: "error",
    });
    const { models } = (await response.json()) as {
      models: { name: string; context_length?: number }[];
    };
    const names = new Set([model, `${model}:latest`].map((name) => name.toLowerCase()));
    return models.find(({ name }) => names.has(name.toLowerCase()))?.context_length || undefined;
  } catch {
    return undefined;
  }
}
