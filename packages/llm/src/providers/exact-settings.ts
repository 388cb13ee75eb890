import { isDeepStrictEqual } from "node:util";
import type { SharedV4Warning } from "@ai-sdk/provider";
import { Failure } from "../base/failure.ts";
import type { ModelRequest } from "../base/model.ts";
import type { RequestRules, Setting } from "./families/family.ts";

/** Each setting's field names in the wire formats, with OpenAI's name first. */
const FIELDS: Readonly<Record<Setting, readonly string[]>> = {
  temperature: ["temperature"],
  seed: ["seed", "random_seed"],
  topP: ["top_p", "topP"],
  frequencyPenalty: ["frequency_penalty", "frequencyPenalty"],
  presencePenalty: ["presence_penalty", "presencePenalty"],
  stop: ["stop", "stop_sequences", "stopSequences"],
  reasoningEffort: ["reasoning_effort"],
};

/** Requests with `exact`, keyed by the attempt's abort signal, which is the only object of ours that the SDK passes to `fetch`. */
export const exactRequests = new WeakMap<AbortSignal, readonly [ModelRequest, RequestRules]>();

/** Wraps `fetch` to reject a request that lost a setting. The AI SDK drops and clamps settings, and warns only after the paid call. */
export function withExactSettings(send: typeof fetch): typeof fetch {
  return (url, init) => {
    const exact = init?.signal && exactRequests.get(init.signal);
    const lost = exact ? lostSettings(...exact, init.body as string) : [];
    return lost.length === 0 ? send(url, init) : Promise.reject(notTaken(lost));
  };
}

/** Detects dropped settings from a model object's warnings, because Plexus cannot see the requests that the object sends. */
export function warnedOf(
  request: ModelRequest,
  warnings: readonly SharedV4Warning[] = [],
): Failure | undefined {
  if (!request.exact) return undefined;
  const features = warnings.flatMap((one) => (one.type === "unsupported" ? one.feature : []));
  const lost = Object.entries(FIELDS).flatMap(([setting, fields]) => {
    const warned = features.some((one) => one === setting || fields.includes(one));
    return warned && request[setting as Setting] !== undefined ? fields[0]! : [];
  });
  return lost.length === 0 ? undefined : notTaken(lost);
}

function notTaken(lost: readonly string[]): Failure {
  const text = `it does not take ${lost.join(" and ")} as given. Leave that out, or ask another model.`;
  return new Failure("unsupported", text);
}

interface Body {
  readonly generationConfig?: {
    readonly thinkingConfig?: { readonly thinkingLevel?: string; readonly thinkingBudget?: number };
  };
  readonly thinking?: { readonly type?: string; readonly budget_tokens?: number };
  readonly output_config?: { readonly effort?: string };
  readonly reasoning?: { readonly effort?: string };
  readonly reasoningConfig?: { readonly maxReasoningEffort?: string };
  readonly inferenceConfig?: object;
  readonly additionalModelRequestFields?: Body;
  readonly tool_choice?: { readonly type?: string };
}

/** Reads the effort from a body in the other formats. A thinking budget counts as the effort from which it was derived. */
function effortIn(body: Body, wanted: string | undefined): string | undefined {
  const google = body.generationConfig?.thinkingConfig;
  const budget = body.thinking?.budget_tokens ?? google?.thinkingBudget;
  if (body.thinking?.type === "disabled" || budget === 0) return "none";
  if (budget !== undefined && wanted !== "none") return wanted;
  const nova = body.reasoningConfig?.maxReasoningEffort;
  return body.output_config?.effort ?? google?.thinkingLevel ?? body.reasoning?.effort ?? nova;
}

function lostSettings(request: ModelRequest, rules: RequestRules, json: string): string[] {
  const body = JSON.parse(json) as Body;
  const effort = effortIn(body.additionalModelRequestFields ?? body, request.reasoningEffort);
  const sent: Record<string, unknown> = {
    temperature: 1,
    reasoning_effort: effort ?? (rules.reasonsOnlyIfAsked && "none"),
    ...body,
    ...body.generationConfig,
    ...body.inferenceConfig,
  };
  const lost = Object.entries(FIELDS).flatMap(([setting, fields]) => {
    const wanted = request[setting as Setting];
    const kept = wanted === undefined || fields.some((one) => isDeepStrictEqual(sent[one], wanted));
    return kept ? [] : fields[0]!;
  });
  const unforced = request.toolChoice === "required" && body.tool_choice?.type === "auto";
  return unforced ? [...lost, "tool_choice"] : lost;
}
