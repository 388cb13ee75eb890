import type {
  LanguageModelV4CallOptions,
  LanguageModelV4Content,
  LanguageModelV4StreamPart,
} from "@ai-sdk/provider";
import type {
  AttemptOptions,
  Model,
  ModelPart,
  ModelReply,
  ModelRequest,
  Relay,
} from "../base/model.ts";
import { toFailure, type FailureContext } from "./failure.ts";
import type { AiSdkModel } from "./families/deployment-spec.ts";
import type { Wire } from "./families/family.ts";
import type { TargetModel } from "./kept-reasoning.ts";
import { toCallOptions } from "./prompt.ts";
import { toSent, type SentRequest } from "./sent-request.ts";
import { UNNAMED_END, readStream, readWhole, type RawReply } from "./stream.ts";
import { EVENT_STREAM } from "./stream-fetch.ts";
import type { OpenModel } from "./wires/open-model.ts";
import { openSdkModel } from "./wires/sdk-model.ts";
import { wellFormed } from "./wires/well-formed.ts";

type Call<T> = (model: OpenModel, options: LanguageModelV4CallOptions) => PromiseLike<T>;

const optionsOf = ({ options }: Relay) => options as LanguageModelV4CallOptions;

/** The functions of a provider model that send requests and read replies. */
interface Provider {
  readonly ask: <T>(
    request: SentRequest,
    options: AttemptOptions,
    call: Call<T>,
  ) => Promise<T & { wire: Wire }>;
  readonly toReply: (request: ModelRequest, raw: RawReply, wire: Wire) => ModelReply;
  readonly context: FailureContext;
}

/** Calls the caller's own model object. The options are passed unchanged, except that a budget may lower the output limit. */
export async function ownCall<T>(
  { relay, maxTokens }: ModelRequest,
  { signal }: AttemptOptions,
  call: Call<T>,
  context: FailureContext,
): Promise<T> {
  const model = relay!.model as AiSdkModel;
  const limit = maxTokens !== undefined && { maxOutputTokens: maxTokens };
  const options = { ...optionsOf(relay!), ...limit, abortSignal: signal };
  try {
    return await call(openSdkModel(model, { model: model.modelId }), wellFormed(options));
  } catch (error) {
    throw toFailure(error, context);
  }
}

/** Builds a relayed call for a group's deployment: the caller's conversation and tools, with the settings adapted to that model. */
export function relayedCall(
  request: SentRequest,
  attempt: AttemptOptions,
  to: TargetModel,
): LanguageModelV4CallOptions {
  const { prompt, tools, toolChoice, topK, headers, responseFormat } = optionsOf(request.relay!);
  const {
    tools: _,
    toolChoice: __,
    ...fitted
  } = toCallOptions({ ...request, messages: [] }, attempt, to);
  const named = fitted.responseFormat?.type === "json" && fitted.responseFormat.schema;
  return {
    ...fitted,
    // `fitted.prompt` holds only the instruction to answer in JSON, for a model that takes no schema.
    prompt: [...fitted.prompt, ...prompt],
    headers: { ...fitted.headers, ...headers },
    ...(tools && { tools }),
    ...(toolChoice && { toolChoice }),
    ...(topK !== undefined && { topK }),
    ...(named && {
      responseFormat: { name: "answer", ...responseFormat, type: "json", schema: named },
    }),
  };
}

/** Whether {@link ModelReply} cannot represent a part. An answer with such a part is not empty, and the caller judges how it ended. */
function isRich(part: LanguageModelV4StreamPart | LanguageModelV4Content): boolean {
  if (part.type === "tool-call") return part.providerExecuted === true;
  return ["file", "custom", "tool-result", "tool-approval-request"].includes(part.type);
}

/** Extends a model to accept relayed requests. */
export function withRelay(model: Model, { ask, toReply, context }: Provider): Model {
  async function* relayed(request: ModelRequest, attempt: AttemptOptions) {
    const { streams, model: own } = request.relay!;
    const options = optionsOf(request.relay!);
    const sent = toSent(request, "pieces");
    let untold: unknown[] = [];
    let rich = false;
    const replyOf = (raw: RawReply, wire: Wire): ModelReply => {
      const { failure, ...reply } = toReply(request, raw, wire);
      // An agent gets its own model's reply unchanged, even if the reply is empty or filtered.
      return { ...reply, relayed: untold, ...(failure && !own && !rich && { failure }) };
    };
    if (!streams) {
      const { wire, ...result } = await ask(sent, attempt, (one, all) => one.doGenerate(all));
      const raw = readWhole(result, context);
      [untold, rich] = [[result], result.content.some(isRich)];
      yield { type: "end", reply: replyOf(raw, wire) } satisfies ModelPart;
      return;
    }
    const { stream, response, wire } = await ask(sent, attempt, (one, all) => {
      const isEvents = !own && !one.provider.includes("bedrock");
      const headers = { ...all.headers, ...(isEvents && { accept: EVENT_STREAM }) };
      return one.doStream({ ...all, includeRawChunks: true, headers });
    });
    async function* noted(): AsyncGenerator<LanguageModelV4StreamPart> {
      for await (const part of stream) {
        rich ||= isRich(part);
        if (part.type === "raw" ? options.includeRawChunks : part.type !== "error")
          untold.push(part);
        yield part;
      }
    }
    const end = (raw: RawReply): ModelReply => {
      const reply = replyOf({ ...raw, headers: response?.headers }, wire);
      // The last part is the library's `finish`, which reports a missing finish reason as an error.
      if (raw.finishReason === UNNAMED_END) {
        const finishReason = { unified: reply.finishReason, raw: undefined };
        untold.push({ ...(untold.pop() as object), finishReason });
      }
      return reply;
    };
    // Parts before the first delta are held back, so that another deployment can still take over.
    for await (const part of readStream(noted(), context, attempt.signal, end)) {
      if (part.type !== "text") yield part;
      const text = part.type === "text" ? part.text : "";
      if (part.type === "alive" ? part.bytes === 0 : text === "") continue;
      yield { type: "text", text, relayed: untold.splice(0) } satisfies ModelPart;
    }
  }

  return {
    load: () => model.load(),
    stream: (request, options) =>
      request.relay ? relayed(request, options) : model.stream(request, options),
    async generate(request, options) {
      if (!request.relay) return model.generate(request, options);
      const parts: ModelPart[] = await Array.fromAsync(relayed(request, options));
      const { reply } = parts.at(-1) as Extract<ModelPart, { type: "end" }>;
      const earlier = parts.flatMap((part) => (part.type === "text" ? part.relayed! : []));
      return { ...reply, relayed: [...earlier, ...reply.relayed!] };
    },
  };
}
