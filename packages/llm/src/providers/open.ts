import type { DeploymentSpec } from "./families/deployment-spec.ts";
import { withExactSettings } from "./exact-settings.ts";
import type { RequestRules, Wire } from "./families/family.ts";
import { familyOf } from "./families/table.ts";
import { fetchWithoutTimeouts } from "./wires/fetch-without-timeouts.ts";
import { streamFetch } from "./stream-fetch.ts";
import { openBedrock } from "./wires/bedrock.ts";
import type { Secrets } from "./wires/credentials.ts";
import { modelAt, type OpenModel } from "./wires/open-model.ts";
import { CHAT_NAME } from "./wires/provider-options.ts";
import { openResponses } from "./wires/responses.ts";
import { openSdkModel } from "./wires/sdk-model.ts";
import { openVertex } from "./wires/vertex.ts";
import { invalid } from "../base/invalid.ts";

/** The rules for the body of a chat completion, which the SDK fixes when it opens the model. */
type BodyRules = Pick<RequestRules, "maxTokens" | "streamUsage">;

/** Loads the AI SDK's module for a format that a deployment speaks. */
export async function openModel(
  spec: DeploymentSpec,
  wire: Wire,
  rules: BodyRules,
  secrets: Secrets,
): Promise<OpenModel> {
  const { provider, model, apiKey, headers, sdkModel } = spec;
  void globalThis.Response; // makes Node.js load `fetch` now, which would otherwise delay the first chunk
  if (sdkModel) return openSdkModel(sdkModel, spec);
  // Bedrock's streams are binary rather than server-sent events.
  if (wire === "bedrock")
    return openBedrock(spec, withExactSettings(fetchWithoutTimeouts), secrets);
  const family = familyOf(spec);
  const own = {
    fetch: withExactSettings(streamFetch),
    ...(apiKey === undefined ? {} : { apiKey }),
    ...(headers === undefined ? {} : { headers }),
  };
  if (provider === "vertex") return openVertex(spec, wire, own.fetch, secrets);
  const at = (operation: RegExp) =>
    spec.baseUrl === undefined ? own : { ...own, baseURL: spec.baseUrl.replace(operation, "") };
  if (wire === "anthropic") {
    const { createAnthropic } = await import("@ai-sdk/anthropic");
    return modelAt(createAnthropic(at(OPERATION.anthropic)), model);
  }
  if (wire === "google") {
    const { createGoogle } = await import("@ai-sdk/google");
    return modelAt(createGoogle(at(OPERATION.google)), model);
  }
  const given = spec.baseUrl ?? (provider === undefined ? undefined : family.baseUrl);
  if (given === undefined) {
    throw invalid(
      `Model ${model}: an OpenAI-compatible gateway needs a baseUrl (PLEXUS_LLM_BASE_URL). Or name the model as provider/model.`,
    );
  }
  const address = splitUrl(given);
  const isDated = family.name === "azure" && "api-version" in address.queryParams;
  const settings = { ...address, ...own, ...(isDated && azureKey(spec)) };
  if (wire === "responses") return openResponses(spec, settings, own.fetch);
  const { createOpenAICompatible } = await import("@ai-sdk/openai-compatible");
  const compatible = createOpenAICompatible({
    name: CHAT_NAME,
    includeUsage: true,
    supportsStructuredOutputs: true,
    ...settings,
    transformRequestBody: (body) => {
      const changed = toBody(body, rules);
      return family.body?.(changed) ?? changed;
    },
  });
  return modelAt(compatible, model);
}

/** The path that the SDK appends to a base URL. It is stripped, because people copy URLs that already have it. */
const OPERATION = {
  openai: /\/(?:chat\/completions|responses)?\/?$/,
  anthropic: /\/(?:messages)?\/?$/,
  google: /\/(?:models(?:\/[^/?]+)?)?\/?$/,
} as const;

/** Splits a URL into its base and its query, such as Azure's `?api-version=…`. */
function splitUrl(given: string): { baseURL: string; queryParams: Record<string, string> } {
  const [address = "", query = ""] = given.split("?", 2);
  return {
    baseURL: address.replace(OPERATION.openai, ""),
    queryParams: Object.fromEntries(new URLSearchParams(query)),
  };
}

/** Azure's dated API versions take the key in the `api-key` header. */
function azureKey({ apiKey = "", headers }: DeploymentSpec): {
  apiKey: string;
  headers: Record<string, string>;
} {
  return { apiKey: "", headers: { ...(apiKey === "" ? {} : { "api-key": apiKey }), ...headers } };
}

function toBody(body: Record<string, unknown>, rules: BodyRules): Record<string, unknown> {
  const { max_tokens: maxTokens, stream_options: streamOptions, ...rest } = body;
  return {
    ...rest,
    ...(maxTokens === undefined ? {} : { [rules.maxTokens]: maxTokens }),
    ...(streamOptions === undefined || !rules.streamUsage ? {} : { stream_options: streamOptions }),
  };
}
