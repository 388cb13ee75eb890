import { quote } from "@plexus/core";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import { resolveGroups, type GroupOptions, type GroupSpec } from "./group.ts";
import { isModelName, modelNameHint, toDeployment, type ModelSpec } from "./model-names.ts";
import { PROVIDERS } from "../providers/families/table.ts";
import { invalid } from "../base/invalid.ts";

/** The groups in the options of `openModels`, or else the groups that the environment describes. Throws `INVALID_CONTRACT`. */
export function groupsOf(
  {
    model,
    groups,
  }: { model?: ModelSpec; groups?: Readonly<Record<string, GroupOptions | ModelSpec>> },
  env: Readonly<Record<string, string | undefined>>,
): Record<string, GroupSpec> {
  if (model === undefined) return groups ? resolveGroups(groups, env) : environmentGroups(env);
  if (groups?.["default"] !== undefined) {
    throw invalid(
      "The option model defines the group default. Give either model or groups.default, not both.",
    );
  }
  return resolveGroups({ default: model, ...groups }, env);
}

/**
 * The group `default` that environment variables describe. PLEXUS_LLM_MODEL is `provider/model`, or else a model of PLEXUS_LLM_PROVIDER or
 * at PLEXUS_LLM_BASE_URL. Its key is in PLEXUS_LLM_API_KEY or in the provider's usual variable. Throws `INVALID_CONTRACT` when they describe none.
 * PLEXUS_LLM_STRONG_MODEL adds the group `strong` and the policy `cheapFirst`; PLEXUS_LLM_EMBEDDING_MODEL adds the group `embedding`.
 */
export function environmentGroups(
  env: Readonly<Record<string, string | undefined>>,
): Record<string, GroupSpec> {
  const given = (name: string): string | undefined => env[name] || undefined; // an empty variable counts as unset
  const [model, baseUrl] = [given("PLEXUS_LLM_MODEL"), given("PLEXUS_LLM_BASE_URL")];
  const [apiKey, provider] = [given("PLEXUS_LLM_API_KEY"), given("PLEXUS_LLM_PROVIDER")];
  const family = PROVIDERS.find(({ name }) => name === (provider ?? "openai-compatible"));
  if (family === undefined) {
    const names = PROVIDERS.map(({ name }) => name).join(", ");
    throw invalid(`PLEXUS_LLM_PROVIDER is ${quote(provider)}; it can be ${names}.`);
  }
  if (model === undefined && baseUrl === undefined) {
    throw invalid(
      "No models: give openModels() a model, or set PLEXUS_LLM_MODEL to provider/model, such as anthropic/claude-haiku-4-5. For a gateway, set PLEXUS_LLM_MODEL, PLEXUS_LLM_BASE_URL and PLEXUS_LLM_API_KEY.",
    );
  }
  if (model === undefined)
    throw invalid("PLEXUS_LLM_MODEL is not set. Set it to the name of a model.");
  const isNamed = (provider ?? baseUrl) === undefined && isModelName(model);
  if (!isNamed && family.wire === "openai" && (baseUrl ?? family.baseUrl) === undefined) {
    throw invalid(
      `PLEXUS_LLM_BASE_URL is not set. Set it to the address of the gateway.${provider === undefined ? ` (${modelNameHint(model)})` : ""}`,
    );
  }
  if (baseUrl !== undefined && !/^https?:/.test(URL.parse(baseUrl)?.protocol ?? "")) {
    throw invalid("PLEXUS_LLM_BASE_URL must be an http or https URL."); // do not quote the value: it may be the API key, set by mistake
  }
  const key = apiKey === undefined ? {} : { apiKey };
  const deploy = (name: string): DeploymentSpec => {
    if (!isNamed)
      return { model: name, provider: family.name, ...(baseUrl && { baseUrl }), ...key };
    // A name without a provider uses the first model's provider, and only that provider gets the API key.
    const prefix = model.slice(0, model.indexOf("/") + 1);
    const whole = isModelName(name) ? name : prefix + name;
    return toDeployment({ model: whole, ...(whole.startsWith(prefix) && key) }, env);
  };
  const deployments = [{ ...deploy(model), ...priceIn(env, "PLEXUS_LLM_PRICE") }];
  const strong = given("PLEXUS_LLM_STRONG_MODEL") ?? model;
  const embeds = given("PLEXUS_LLM_EMBEDDING_MODEL");
  const more = embeds && {
    embedding: {
      deployments: [{ ...deploy(embeds), ...(embeds === model && { id: `${model}-embedding` }) }],
    },
  };
  if (strong === model) return { default: { deployments }, ...more };
  return {
    default: { deployments, cheapFirst: { strong: "strong" } },
    strong: {
      deployments: [{ ...deploy(strong), ...priceIn(env, "PLEXUS_LLM_STRONG_PRICE") }],
    },
    ...more,
  };
}

function priceIn(
  env: Readonly<Record<string, string | undefined>>,
  name: string,
): Pick<DeploymentSpec, "price"> {
  if (!env[name]) return {};
  const [, input, output] = /^\s*(\d*\.?\d+)\s*,\s*(\d*\.?\d+)\s*$/.exec(env[name]) ?? [];
  if (input !== undefined) return { price: { input: Number(input), output: Number(output) } };
  throw invalid(
    `${name} is US dollars per million tokens of input and of output, such as 0.15,0.60.`,
  );
}
