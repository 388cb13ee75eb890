import { tryParseJson } from "@plexus/core";
import {
  APICallError,
  type LanguageModelV4CallOptions,
  type LanguageModelV4Content,
  type LanguageModelV4FinishReason,
} from "@ai-sdk/provider";
import type { DeploymentSpec } from "./families/deployment-spec.ts";
import { embedOnce } from "./embedding.ts";
import { echoes } from "../base/echo.ts";
import { readErrorBody } from "../base/error-body.ts";
import { exactRequests, warnedOf } from "./exact-settings.ts";
import { Failure } from "../base/failure.ts";
import type {
  AttemptOptions,
  FinishReason,
  Model,
  ModelReply,
  ModelRequest,
  ToolCall,
} from "../base/model.ts";
import { SignedThinking, type SelectedThinking } from "./history/signed-thinking.ts";
import { withReasoning, type TargetModel } from "./kept-reasoning.ts";
import { detectTruncation } from "./families/ollama-truncation.ts";
import {
  displacedFiles,
  mediaAfter,
  mediaRules,
  refusesCitations,
  unshownFiles,
  withMedia,
  type MediaRules,
} from "./media.ts";
import { detailsOf, withOneText } from "./details.ts";
import { PartReader, parsedInput } from "./events/part-reader.ts";
import { toCallOptions } from "./prompt.ts";
import { toFailure, type FailureContext } from "./failure.ts";
import { openModel } from "./open.ts";
import { billing, type Billing } from "./prices/bill.ts";
import { UNNAMED_END, readStream, readWhole, saysEnd, type RawReply } from "./stream.ts";
import type { RequestRules, Wire } from "./families/family.ts";
import { familyOf } from "./families/table.ts";
import { reportedCost, usageOf, withSavings } from "./usage.ts";
import { secretsOf } from "./redact.ts";
import { CONTEXT_FULL, mayBeSilent, readFinish, replyFailure } from "./reply-failure.ts";
import { ownCall, relayedCall, withRelay } from "./relay.ts";
import { rulesAfter, rulesOf } from "./request-rules.ts";
import { sectionsOf } from "./sections.ts";
import { readAnswer, readCalls, toSent, type SentRequest } from "./sent-request.ts";
import { EVENT_STREAM, wholeAnswers } from "./stream-fetch.ts";
import { ApiChoice } from "./wires/api-choice.ts";
import type { OpenModel } from "./wires/open-model.ts";
import { withProviderOptions } from "./wires/provider-options.ts";
import { wellFormed } from "./wires/well-formed.ts";

/** How often one attempt may adjust its request after the model rejects it. */
const MAX_CHANGES = 8;

/** The details of the sent request that are needed to build its reply. */
type RequestDetails = Pick<ModelReply, "unshown" | "displaced"> &
  Partial<Pick<SelectedThinking, "originOf">> & { readonly to?: TargetModel };

/**
 * Creates a model that calls its provider through the AI SDK, under the rules in `table.ts`. The provider's module is loaded on demand and
 * called at the level of the SDK's provider specification, so there are no retries, middleware or telemetry below the router. If the model
 * rejects a setting that the table allows, later requests omit it, provided that the retry succeeded and the error did not quote the
 * request.
 */
export function providerModel(spec: DeploymentSpec): Model {
  const family = familyOf(spec);
  const secrets = secretsOf(spec);
  const context: FailureContext = { family, redact: secrets.redact };
  let rules = rulesOf(family, spec.model, spec.promptCache);
  const apis = new ApiChoice(spec, rules);
  const thinking = new SignedThinking(spec.model);
  const loaded = new Map<string, Promise<OpenModel>>();
  let bill: Billing | undefined;
  const load = (wire = apis.usual, { maxTokens, streamUsage } = rules): Promise<OpenModel> =>
    loaded.getOrInsertComputed(`${wire} ${maxTokens} ${streamUsage}`, async () => {
      bill ??= await billing(spec);
      return openModel(spec, wire, { maxTokens, streamUsage }, secrets);
    });

  /** Sends the request, and resends it without each setting that the model rejects. Rejected requests cost nothing. */
  const ask = async <T>(
    request: SentRequest,
    options: AttemptOptions,
    call: (model: OpenModel, options: LanguageModelV4CallOptions) => PromiseLike<T>,
  ): Promise<T & { wire: Wire; asked?: RequestDetails }> => {
    const tried = [apis.first(request, rules)];
    if (request.exact) exactRequests.set(options.signal, [request, rules]);
    let mine = rules;
    let forAll: RequestRules | undefined;
    /** Whether every adjustment so far would also suit other callers' requests. */
    let general = true;
    let echoed = false;
    let learned: MediaRules | undefined;
    for (let changes = 0; ; changes++) {
      const wire = tried.at(-1)!;
      const model = await load(wire, mine);
      const { relay } = request;
      if (relay?.model) return { ...(await ownCall(request, options, call, context)), wire };
      const media =
        learned ?? mediaRules({ provider: model.provider, modelId: spec.model }, family);
      let selected: SelectedThinking | undefined;
      try {
        const to = { model: spec.model, wire, provider: model.provider, rules: mine };
        if (!relay)
          selected = thinking.select(
            toCallOptions(withMedia(request, media), options, to),
            mine.history.signatures === "foreign",
          );
        const own = selected?.options ?? relayedCall(request, options, to);
        const sent = withProviderOptions(own, request.providerOptions, spec, wire);
        const result = await call(model, wellFormed(sent, wire));
        if (!echoed) apis.answered(tried);
        rules = forAll ?? rules;
        if (selected === undefined) return { ...result, wire };
        const [unshown, displaced] = [unshownFiles(request, media), displacedFiles(request, media)];
        return { ...result, wire, asked: { unshown, displaced, originOf: selected.originOf, to } };
      } catch (error) {
        const failure = toFailure(error, context);
        const body = APICallError.isInstance(error) ? error.responseBody : undefined;
        if (changes === MAX_CHANGES || typeof body !== "string") throw failure;
        const told = readErrorBody(tryParseJson(body) ?? body);
        const words = told.messages.join("\n");
        const other = apis.after(tried, failure, words);
        if (other !== undefined) {
          echoed ||= echoes(words, request);
          tried.push(other);
          learned = undefined;
          continue;
        }
        if (selected && thinking.refuse(selected, words, () => echoes(words, request))) continue;
        // Claude rejects citations together with a schema. Moving the schema into the prompt is better than losing the PDF's pages.
        if (request.schema && mine.json !== "prompt" && refusesCitations(media, words, request)) {
          [mine, general] = [{ ...mine, json: "prompt" }, false];
          continue;
        }
        const next = rulesAfter(mine, failure.kind, told, request);
        if (next === undefined) {
          if (relay) throw failure;
          learned = mediaAfter(media, failure, words, request);
          continue;
        }
        mine = next.rules;
        // Do not remember a setting dropped for an `exact` request: the model may refuse only this value or schema, not other callers'.
        const narrows = mine.without !== rules.without || mine.json !== rules.json;
        general &&= next.always && !(request.exact && narrows) && !echoes(words, request);
        if (general) forAll = mine;
      }
    }
  };

  const toReply = (
    request: ModelRequest,
    raw: RawReply & { readonly asked?: RequestDetails | undefined },
    wire: Wire,
  ): ModelReply => {
    const { text, reasoning, toolCalls } = partsOf(raw.content);
    const { usage, asked: { unshown = [], displaced = [], originOf, to } = {} } = raw;
    const { blocks, sources } = raw.extras;
    const finish = finishOf(raw, toolCalls, request.maxTokens);
    const reasoningTokens = usage.outputTokens.reasoning ?? 0;
    const { maxTokens } = request;
    const refusal = context.redact(raw.extras.refusal);
    const said = { text, refusal, toolCalls, finish, silent: mayBeSilent(request) };
    const details = to && detailsOf(request, raw, to, originOf);
    const hasOtherParts = Boolean(
      details?.native ?? details?.parts?.some(({ type }) => type === "file"),
    );
    const failure =
      replyFailure({ ...said, hasOtherParts, reasoningTokens, maxTokens }) ??
      (spec.sdkModel && warnedOf(request, raw.warnings));
    const used = usageOf(request, usage, reasoning + text, toolCalls);
    const costUsd = reportedCost(family, usage.raw, raw.headers);
    const terms = raw.extras.terms.used(usage.raw).named(raw.headers?.["x-gemini-service-tier"]);
    const sections = request.exact && sectionsOf(raw.content);
    return {
      text,
      ...(sections && { sections }),
      toolCalls: readCalls(
        request,
        withReasoning(toolCalls, raw.content, blocks, { model: spec.model, wire, rules }, originOf),
      ),
      ...(sources.length > 0 && { sources }),
      ...(details && { details }),
      ...(unshown.length > 0 && { unshown }),
      ...(displaced.length > 0 && { displaced }),
      usage: withSavings(used, (one) => bill?.(raw.extras.model, terms, one).costUsd),
      finishReason: FINISH[finish.unified],
      ...(CONTEXT_FULL.has(finish.raw) && { contextFull: true }),
      ...(costUsd === undefined ? bill?.(raw.extras.model, terms, used) : { costUsd }),
      ...(failure === undefined ? {} : { failure }),
    };
  };

  const whole: Model = {
    load,
    async generate(request, options) {
      if (request.embed) {
        const wire = apis.usual === "responses" ? "openai" : apis.usual;
        const model = await load(wire);
        const doEmbed: OpenModel["doEmbed"] = (own) =>
          model.doEmbed(wellFormed(withProviderOptions(own, request.providerOptions, spec, wire)));
        return embedOnce({ doEmbed }, spec, request, options, context);
      }
      const result = await ask(toSent(request, "whole"), options, (model, own) =>
        model.doGenerate(own),
      );
      const raw = readWhole(result, context);
      if (result.content.length === 0 && !saysEnd(result.finishReason)) {
        throw new Failure(
          "malformed",
          "the answer has none of the content that this provider's API returns.",
        );
      }
      for (const part of result.content) if (part.type === "source") raw.extras.found(part);
      const reply = toReply(request, { ...raw, asked: result.asked }, result.wire);
      return asWhole(request, reply, result.content);
    },
    async *stream(request, options) {
      const isEvents = spec.sdkModel === undefined && apis.usual !== "bedrock";
      const kept: { response?: Response } = {};
      if (options.whole) wholeAnswers.set(options.signal, kept);
      const { stream, response, wire, asked } = await ask(
        toSent(request, options.whole ? "whole" : "pieces"),
        options,
        (model, own) =>
          model.doStream({
            ...own,
            includeRawChunks: true,
            headers: { ...own.headers, ...(isEvents && { accept: EVENT_STREAM }) },
          }),
      );
      // A model object has read the body itself, so only then the server is asked a second time.
      const isJson = response?.headers?.["content-type"]?.startsWith("application/json");
      if (options.whole && (spec.sdkModel ? isJson : kept.response)) {
        stream.cancel().catch(() => undefined);
        const reply = await whole.generate(request, options);
        options.onNoStream?.();
        yield { type: "end", reply };
        return;
      }
      const end = (raw: RawReply): ModelReply => {
        const reply = toReply(request, { ...raw, headers: response?.headers, asked }, wire);
        return options.whole ? asWhole(request, reply, raw.content) : reply;
      };
      const reader = request.parts && new PartReader(request.parts);
      yield* readStream(stream, context, options.signal, end, reader);
    },
  };
  return detectTruncation(withRelay(whole, { ask, toReply, context }), spec, family);
}

/** Converts a reply's text to match the caller's schema. OpenAI's models may add commentary before they answer with an object. */
function asWhole(
  request: ModelRequest,
  reply: ModelReply,
  content: readonly LanguageModelV4Content[],
): ModelReply {
  const final = content.filter(({ providerMetadata = {} }) =>
    Object.values(providerMetadata).some(({ phase }) => phase === "final_answer"),
  );
  const said =
    (request.schema || request.json) && final.length > 0 ? partsOf(final).text : reply.text;
  const text = readAnswer(request, said);
  if (text === reply.text) return reply;
  return {
    ...reply,
    text,
    ...(reply.details && { details: withOneText(reply.details, text) }),
    ...(reply.sections && { sections: [{ ...reply.sections.at(-1), text }] }),
  };
}

function partsOf(content: readonly LanguageModelV4Content[]): {
  text: string;
  reasoning: string;
  toolCalls: readonly ToolCall[];
} {
  let text = "";
  let reasoning = "";
  const toolCalls: ToolCall[] = [];
  for (const part of content) {
    if (part.type === "text") text += part.text;
    else if (part.type === "reasoning") reasoning += part.text;
    else if (part.type === "tool-call" && !part.providerExecuted) {
      toolCalls.push({
        id: part.toolCallId,
        name: part.toolName,
        input: parsedInput(part.input),
        ...(part.providerMetadata === undefined ? {} : { meta: part.providerMetadata }),
      });
    }
  }
  return { text, reasoning, toolCalls };
}

const FILTERED = { unified: "content-filter", raw: "content_filter" } as const;

/** Determines the finish reason. Some servers report "tool_calls" even for a tool call that the token limit has truncated. */
function finishOf(
  { extras, finishReason, usage }: RawReply,
  toolCalls: readonly ToolCall[],
  maxTokens = Infinity,
): LanguageModelV4FinishReason {
  if (extras.filtered) return FILTERED;
  const isAtLimit = (usage.outputTokens.total ?? 0) >= maxTokens;
  if (finishReason === UNNAMED_END) {
    const unified = toolCalls.length > 0 ? "tool-calls" : "stop";
    return { unified: extras.exhausted || isAtLimit ? "length" : unified, raw: undefined };
  }
  const finish = readFinish(finishReason);
  const isCut = typeof toolCalls.at(-1)?.input === "string" && isAtLimit;
  return extras.exhausted || isCut ? { ...finish, unified: "length" } : finish;
}

const FINISH: Record<LanguageModelV4FinishReason["unified"], FinishReason> = {
  stop: "stop",
  length: "length",
  "content-filter": "content-filter",
  "tool-calls": "tool-calls",
  error: "other",
  interrupted: "other",
  other: "other",
};
