import type { Failure } from "../../base/failure.ts";
import type { ModelRequest } from "../../base/model.ts";
import type { DeploymentSpec } from "../families/deployment-spec.ts";
import type { RequestRules, Setting, Wire } from "../families/family.ts";
import { familyOf, usesProviderUrl, wireOf } from "../families/table.ts";

/** Matches the errors with which OpenAI and Azure reject a request that chat completions do not support. */
export const OTHER_API =
  /v1\/responses|responses api|not a chat model|chatCompletion operation does not work/i;
/** Matches errors which say that the Responses API is unavailable, as when a restricted key lacks `api.responses.write`. */
const NOT_OFFERED = /api\.responses\b|responses api is not/i;

/** Settings that the Responses API lacks, or accepts only while the model does not reason. */
const CHAT_SETTINGS: readonly Setting[] = [
  "temperature",
  "topP",
  "seed",
  "stop",
  "frequencyPenalty",
  "presencePenalty",
];
const LEAST_OUTPUT_TOKENS = 16;

/**
 * Chooses between OpenAI's two APIs for a deployment's requests. Any server but OpenAI's own may support only chat completions, so there
 * they are tried first, until the server points to the Responses API.
 */
export class ApiChoice {
  #usual: Wire;
  #fixed: boolean;
  /** True once the server has refused a request at chat completions and answered it at the Responses API. */
  #pointed = false;

  constructor(spec: DeploymentSpec, rules: RequestRules) {
    const wire = wireOf(spec);
    this.#fixed = wire !== "openai" || spec.api !== undefined || spec.sdkModel !== undefined;
    const atOpenAi =
      familyOf(spec).name === "openai" && (usesProviderUrl(spec) || spec.isUsualAddress);
    this.#usual = !this.#fixed && atOpenAi && rules.reasons ? "responses" : wire;
  }

  get usual(): Wire {
    return this.#usual;
  }

  /** The format in which to send a request first. */
  first(request: ModelRequest, { without }: RequestRules): Wire {
    if (this.#fixed || (this.#pointed && request.tools?.length)) return this.#usual;
    if (request.tools?.some(({ provider }) => provider?.id.startsWith("openai.")))
      return "responses";
    const needsChat =
      CHAT_SETTINGS.some((one) => request[one] !== undefined && !without.includes(one)) ||
      (request.maxTokens ?? Infinity) < LEAST_OUTPUT_TOKENS;
    return needsChat ? "openai" : this.#usual;
  }

  /** Another format to try after a rejection, if one may help. `tried` lists the formats so far, with the rejected one last. */
  after(tried: readonly Wire[], { kind, status }: Failure, words: string): Wire | undefined {
    if (this.#fixed) return undefined;
    const refused = kind === "request" || kind === "unsupported" || kind === "missing";
    const points = refused && OTHER_API.test(words);
    if (tried.at(-1) === "openai") {
      return points && !tried.includes("responses") ? "responses" : undefined;
    }
    const noPath = [404, 405, 501].includes(status ?? 0) && !/\bmodel\b/i.test(words);
    return noPath || points || NOT_OFFERED.test(words) ? "openai" : undefined;
  }

  /** Makes the last of the tried formats the default, after a request succeeded in that format. */
  answered(tried: readonly Wire[]): void {
    if (tried.length === 1) return;
    this.#usual = tried.at(-1)!;
    this.#pointed = this.#usual === "responses";
  }
}
