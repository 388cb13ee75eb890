import type { LanguageModelV4CallOptions, LanguageModelV4StreamPart } from "@ai-sdk/provider";
import {
  ModelBehaviorError,
  ModelRefusalError,
  Usage,
  UserError,
  getCurrentTraceContext,
  withTraceContext,
  type Model,
  type ModelRequest,
  type ModelResponse,
  type StreamEvent,
} from "@openai/agents";
import { recordingPlace } from "./effect-scope.ts";
import { foreignCall, streamOf, type Form, type ModelCall } from "./model-call.ts";
import { searchFields } from "./outline.ts";

/** Captures the SDK's current trace for use inside an effect, which does not run in its caller's async context. */
export function inThisTrace(): <T>(run: () => T) => T {
  const trace = getCurrentTraceContext();
  return (run) => withTraceContext(trace, run);
}

const EVENTS: Form<StreamEvent> = {
  name: "a stream",
  holds: ({ type }) => type === "response_done",
  kept(events) {
    const delta = events.map((one) => (one.type === "output_text_delta" ? one.delta : "")).join("");
    const text = delta === "" ? [] : [{ type: "output_text_delta" as const, delta }];
    const ends = events.flatMap((one) =>
      one.type === "response_done" ? [{ type: one.type, response: one.response }] : [],
    );
    return [{ type: "response_started" }, ...text, ...ends];
  },
};

const RESPONSE: Form<ModelResponse> = {
  name: "a whole answer",
  holds: () => true,
  kept: (responses) =>
    responses.map((whole) => {
      const { providerData: _, ...response } = whole;
      return response;
    }),
};

/** A model of OpenAI's SDK whose calls are limited and recorded within a scope. */
export function modelOf(model: Model, modelId: string, asker = "model"): Model {
  const callOf = (request: ModelRequest) => {
    const limited = ({
      abortSignal,
      maxOutputTokens,
    }: LanguageModelV4CallOptions): ModelRequest => ({
      ...request,
      signal: abortSignal!,
      modelSettings: {
        ...request.modelSettings,
        ...(maxOutputTokens && { maxTokens: maxOutputTokens }),
      },
    });
    const traced = inThisTrace();
    const options = optionsOf(request);
    return { limited, traced, provider: "openai", modelId, asker, options, isRejection };
  };
  const own = Object.create(null) as Model;
  return Object.assign(own, {
    supportsPromptModelSelection: model.supportsPromptModelSelection,
    async getResponse(request: ModelRequest) {
      const { scope } = recordingPlace();
      if (scope === undefined) return model.getResponse(request);
      const { limited, traced, ...about } = callOf(request);
      const call: ModelCall<ModelResponse> = {
        ...about,
        live: false,
        form: RESPONSE,
        async *ask(options) {
          yield await traced(() => model.getResponse(limited(options)));
        },
        read: (response) => [
          ...callsOf(response),
          ...textOf(response),
          hostedCallsOf(response),
          finishOf(response.usage),
        ],
      };
      const [response] = await Array.fromAsync(foreignCall(scope, call));
      return { ...response!, usage: new Usage(response!.usage as never) };
    },
    getStreamedResponse(request: ModelRequest) {
      const { scope } = recordingPlace();
      if (scope === undefined) return model.getStreamedResponse(request);
      const { limited, traced, ...about } = callOf(request);
      const ask = (options: LanguageModelV4CallOptions) =>
        streamOf<StreamEvent>((tell) =>
          traced(async () => {
            for await (const event of model.getStreamedResponse(limited(options))) tell(event);
          }),
        );
      return foreignCall(scope, { ...about, live: true, form: EVENTS, ask, read: partsOf });
    },
  });
}

/** The SDK's models throw these for an answer that is cut off or filtered, and for a request that they cannot make. */
function isRejection(error: unknown): boolean {
  return [ModelBehaviorError, ModelRefusalError, UserError].some((kind) => error instanceof kind);
}

/** Converts a request to AI SDK call options, accurately enough for budgets and rate limits to measure it. */
function optionsOf(request: ModelRequest): LanguageModelV4CallOptions {
  const { systemInstructions = "", input, tools, handoffs, outputType, modelSettings } = request;
  const items = typeof input === "string" ? [{ role: "user", content: input }] : input;
  const offered = [...tools, ...handoffs, ...(outputType === "text" ? [] : [outputType])];
  return {
    prompt: [
      { role: "system", content: systemInstructions },
      ...items.map((item) => ("role" in item ? item : { role: "tool", content: item })),
    ],
    tools: offered.map(toolOf),
    maxOutputTokens: modelSettings.maxTokens,
    reasoning: modelSettings.reasoning?.effort ?? undefined,
    abortSignal: request.signal,
  } as unknown as LanguageModelV4CallOptions;
}

function toolOf(offered: object): object {
  const search = "providerData" in offered && searchFields(offered.providerData);
  return { name: "name" in offered ? offered.name : "", inputSchema: offered, ...search };
}

function partsOf(event: StreamEvent): LanguageModelV4StreamPart[] {
  if (event.type === "output_text_delta")
    return [{ type: "text-delta", id: "", delta: event.delta }];
  if (event.type === "response_done")
    return [
      ...callsOf(event.response),
      hostedCallsOf(event.response),
      finishOf(event.response.usage),
    ];
  if (event.type !== "model") return [];
  // Reasoning and the input of tools show only in the provider's own events, of the Responses API or of chat completions.
  const { type, delta, choices } = (event.event ?? {}) as {
    type?: string;
    delta?: unknown;
    choices?: { delta?: { content?: unknown; role?: unknown } }[];
  };
  const chat = choices?.[0]?.delta;
  if (type === "response.output_text.delta" || chat?.content || chat?.role) return [];
  const made = typeof delta === "string" ? delta : chat && " ";
  return made ? [{ type: "tool-input-delta", id: "", delta: made }] : [];
}

function textOf({ output }: ModelResponse): LanguageModelV4StreamPart[] {
  return output
    .flatMap((item) => (item.type === "message" && item.role === "assistant" ? item.content : []))
    .flatMap((part) => ("text" in part ? [{ type: "text-delta", id: "", delta: part.text }] : []));
}

function callsOf({ output }: Pick<ModelResponse, "output">): LanguageModelV4StreamPart[] {
  return output
    .filter((item) => item.type === "function_call")
    .map(({ callId: toolCallId, name: toolName, arguments: input }) => ({
      type: "tool-call",
      toolCallId,
      toolName,
      input,
    }));
}

/** The calls that OpenAI has run itself, in the form of its response, from which the model layer reads their fees. */
function hostedCallsOf({ output }: Pick<ModelResponse, "output">): LanguageModelV4StreamPart {
  const calls = output.filter((item) => item.type === "hosted_tool_call");
  return { type: "raw", rawValue: { output: calls.map((item) => item.providerData) } };
}

type Counted = Extract<StreamEvent, { type: "response_done" }>["response"]["usage"];

function finishOf(usage: Counted | Usage): LanguageModelV4StreamPart {
  const sum = (details: Counted["inputTokensDetails"], key: string): number =>
    [details ?? []].flat().reduce((all, one) => all + (one[key] ?? 0), 0);
  const cacheRead = sum(usage.inputTokensDetails, "cached_tokens");
  const cacheWrite = sum(usage.inputTokensDetails, "cache_write_tokens");
  const reasoning = sum(usage.outputTokensDetails, "reasoning_tokens");
  return {
    type: "finish",
    finishReason: { unified: "stop", raw: undefined },
    usage: {
      inputTokens: { total: usage.inputTokens, noCache: undefined, cacheRead, cacheWrite },
      outputTokens: { total: usage.outputTokens, text: undefined, reasoning },
    },
  };
}
