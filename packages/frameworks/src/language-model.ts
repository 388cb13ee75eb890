import type {
  LanguageModelV4,
  LanguageModelV4CallOptions,
  LanguageModelV4GenerateResult,
  LanguageModelV4StreamPart,
} from "@ai-sdk/provider";
import { jsonDigest, toJson } from "@plexus/core";
import type { CallOptions, Effects, Models } from "@plexus/llm";
import { recordingPlace, type EffectScope } from "./effect-scope.ts";
import {
  GROUPS,
  afterFirstChunk,
  either,
  inScope,
  isCharged,
  limited,
  recorded,
  relay,
  streamOf,
  type Asking,
  type Form,
} from "./model-call.ts";
import { numberedEffect } from "./numbered.ts";
import { withoutTools } from "./without-tools.ts";

/** Options of {@link languageModel}. */
export interface LanguageModelOptions extends Pick<
  CallOptions,
  "agent" | "tenant" | "run" | "budget" | "timeout" | "wait" | "onCharge"
> {
  /** The context of a task or a node. Each call is then recorded as an effect, and a replay of the same request gets that answer. */
  readonly effects?: Effects;
}

/** How the parts of an AI SDK stream, of any version, are recorded. Consecutive deltas are joined into one. */
export const STREAM: Form<LanguageModelV4StreamPart> = {
  name: "a stream",
  holds: ({ type }) => type === "tool-call" || type === "finish",
  kept(parts) {
    const kept: LanguageModelV4StreamPart[] = [];
    for (const part of parts) {
      const last = kept.at(-1);
      const goesOn = last?.type === part.type && "delta" in last && "delta" in part;
      if (goesOn && last.id === part.id && !part.providerMetadata)
        kept[kept.length - 1] = { ...last, delta: last.delta + part.delta };
      else if (part.type !== "raw" && part.type !== "ping") kept.push(part);
    }
    return kept;
  },
};

/** How a non-streamed result is recorded. The request is omitted, because each record would otherwise hold the whole conversation. */
const WHOLE: Form<LanguageModelV4GenerateResult> = {
  name: "a whole answer",
  holds: () => true,
  kept: (results) =>
    results.map((whole) => {
      const { request: _, response = {}, ...result } = whole;
      const { body: _body, headers: _headers, ...about } = response;
      return { ...result, response: about };
    }),
};

type Caller = <P>(
  options: LanguageModelV4CallOptions,
  streams: boolean,
  form: Form<P>,
) => Asking<P>;

function modelOf(
  {
    provider,
    modelId,
    supportedUrls,
  }: Pick<LanguageModelV4, "provider" | "modelId" | "supportedUrls">,
  caller: Caller,
): LanguageModelV4 {
  const call: Caller = (options, ...how) => withoutTools(options, caller(options, ...how));
  return {
    specificationVersion: "v4",
    provider,
    modelId,
    supportedUrls,
    async doGenerate(options) {
      let result!: LanguageModelV4GenerateResult;
      await call(options, false, WHOLE)((whole) => (result = whole));
      return result;
    },
    doStream: async (options) => ({
      stream: await afterFirstChunk(streamOf(call(options, true, STREAM))),
    }),
  };
}

/**
 * A model group as a language model of the AI SDK 7, with the group's fallbacks, breakers, rate limits and budgets. `route` is
 * the name of a group or a route, or `provider/model`. Within a hosted agent, or with `effects`, each call is recorded.
 *
 * @example
 * ```ts
 * import { generateText } from "ai";
 * import { languageModel } from "plexus/frameworks";
 * import { openModels } from "plexus/llm";
 *
 * await using llm = await openModels({ groups: { fast: "anthropic/claude-haiku-4-5" } });
 * const { text } = await generateText({ model: languageModel(llm, "fast"), prompt: "Hello" });
 * ```
 */
export function languageModel(
  llm: Models,
  route: string,
  { effects, ...charged }: LanguageModelOptions = {},
): LanguageModelV4 {
  // Declare no supported URLs, because it is not known which deployment will answer.
  const about = { provider: GROUPS, modelId: route, supportedUrls: {} };
  return modelOf(
    about,
    <P>(options: LanguageModelV4CallOptions, streams: boolean, form: Form<P>) => {
      const { scope, isAnswering } = recordingPlace();
      const { abortSignal, headers: _, ...asked } = options;
      const signal = scope ? either(scope.recording.signal, abortSignal) : abortSignal;
      const own = {
        ...(scope && { agent: scope.recording.options.agent }),
        ...(signal && { signal }),
      };
      const ask = relay<P>(llm, route, { options, streams, live: streams }, { ...own, ...charged });
      const store = scope ? { effect: scope.inPlace.bind(scope) } : effects && numbering(effects);
      if (!store || isAnswering) return ask;
      // Name the effect by its request: the surrounding tools may not be recorded, so a replay may send a different request.
      const name = `model ${route} ${jsonDigest(toJson([asked, streams])).slice(0, 16)}`;
      return recorded(store, name, ask, form, scope?.end.bind(scope));
    },
  );
}

/** Identical requests are interchangeable, so their numbers are right even in parallel. */
function numbering(effects: Effects): Effects {
  return { effect: (name, run) => numberedEffect(effects, name, run) };
}

/** Wraps an AI SDK model so that its calls are recorded and limited as model calls of the scope. */
export function modelIn(scope: EffectScope, model: LanguageModelV4): LanguageModelV4 {
  return modelOf(
    model,
    <P>(options: LanguageModelV4CallOptions, streams: boolean, form: Form<P>) => {
      if (!isCharged(scope, model.provider))
        return inScope(scope, limited<P>(scope, model, { options, streams, live: streams }), form);
      const all = { ...options, abortSignal: either(scope.recording.signal, options.abortSignal) };
      const ask: Asking<P> = async (tell) => {
        if (!streams) return tell((await model.doGenerate(all)) as P);
        for await (const part of (await model.doStream(all)).stream) {
          if (part.type === "error") throw part.error;
          tell(part as P);
        }
      };
      return inScope(scope, ask, form);
    },
  );
}
