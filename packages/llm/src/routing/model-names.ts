import { didYouMean, quote } from "@plexus/core";
import type { AiSdkModel, DeploymentSpec } from "../providers/families/deployment-spec.ts";
import type { ProviderFamily, ProviderName } from "../providers/families/family.ts";
import { PROVIDERS } from "../providers/families/table.ts";
import { firstOf, withUsualSettings, type Variables } from "../providers/families/variables.ts";
import { invalid } from "../base/invalid.ts";

/** A model: `"provider/model"`, a model object of the AI SDK, or a deployment whose `model` may be either. */
export type ModelSpec =
  | string
  | AiSdkModel
  | (Omit<DeploymentSpec, "model"> & { readonly model: string | AiSdkModel });

/** Providers that can prefix a model name. `openai-compatible` cannot, because it has no default URL. */
const NAMED = PROVIDERS.filter(({ name }) => name !== "openai-compatible");

/** Whether a name is `provider/model`. */
export function isModelName(name: string): boolean {
  return familyIn(name) !== undefined;
}

function familyIn(name: string): ProviderFamily | undefined {
  const provider = /^([^/]+)\/./.exec(name)?.[1];
  return NAMED.find((one) => one.name === provider);
}

/** A hint to append to an error about a name that is not `provider/model`. */
export function modelNameHint(name: string): string {
  const names = NAMED.map((one) => one.name);
  const near = name.includes("/") ? didYouMean(name.split("/")[0]!, names) : "";
  return `A model is named provider/model, with one of ${names.join(", ")}.${near}`;
}

/** Resolves a model to a deployment. Throws `INVALID_CONTRACT` if a named model lacks an environment variable. */
export function toDeployment(given: ModelSpec, env: Variables): DeploymentSpec {
  if (typeof given === "string") return byName({ model: given }, env);
  if (typeof given !== "object" || (given as unknown) === null) {
    throw invalid(
      'A model is a name such as "openai/gpt-5.5", a deployment, or a model object such as openai("gpt-5.5").',
    );
  }
  if ("specificationVersion" in given) return byObject({}, given);
  const { model } = given;
  if (typeof model === "object" && (model as unknown) !== null) return byObject(given, model);
  const spec = given as DeploymentSpec;
  // Gateways and OpenRouter have slashes in their own names for models.
  const isName = (spec.provider ?? spec.baseUrl ?? spec.sdkModel) === undefined;
  return isName && typeof model === "string" && model.includes("/") ? byName(spec, env) : spec;
}

function byName(given: DeploymentSpec, env: Variables): DeploymentSpec {
  const name = given.model.trim();
  const family = familyIn(name);
  if (family === undefined)
    throw invalid(`${quote(name)} names no provider. ${modelNameHint(name)}`);
  const { name: provider, keyVariables = [] } = family;
  const baseUrl = usualAddress(provider, env);
  if (provider === "azure" && baseUrl === undefined) {
    throw invalid(`${name} needs an address: set AZURE_OPENAI_ENDPOINT or AZURE_RESOURCE_NAME.`);
  }
  const model = name.slice(provider.length + 1);
  const at = baseUrl !== undefined && { baseUrl, isUsualAddress: true as const };
  const spec = withUsualSettings({ ...given, id: given.id ?? name, provider, model, ...at }, env);
  const isCloud = provider === "bedrock" || provider === "vertex"; // their credentials can come from many sources
  if (keyVariables.length > 0 && !isCloud && !spec.apiKey && spec.headers === undefined) {
    throw invalid(`${name} needs a key: set ${keyVariables.join(" or ")}.`);
  }
  return spec;
}

/** The address in the variable that the provider's own clients read. The AI SDK reads Anthropic's and Bedrock's by itself. */
function usualAddress(provider: ProviderName, env: Variables): string | undefined {
  if (provider === "openai") return firstOf(env, ["OPENAI_BASE_URL"]);
  if (provider === "ollama") {
    const host = firstOf(env, ["OLLAMA_HOST"])?.replace(/\/(?:v1\/?)?$/, "");
    if (host === undefined) return undefined;
    return host.includes("://")
      ? `${host}/v1`
      : `http://${host}${/:\d+$/.test(host) ? "" : ":11434"}/v1`;
  }
  if (provider !== "azure") return undefined;
  const resource = firstOf(env, ["AZURE_RESOURCE_NAME"]);
  const endpoint =
    firstOf(env, ["AZURE_OPENAI_ENDPOINT"]) ?? (resource && `https://${resource}.openai.azure.com`);
  if (endpoint === undefined || endpoint.includes("/openai/")) return endpoint;
  return `${endpoint.replace(/\/(?:openai)?$/, "")}/openai/v1`;
}

/** Settings that a model object already received at its creation. */
const OF_THE_OBJECT = ["provider", "baseUrl", "apiKey", "api", "region", "project"] as const;

function byObject(given: Omit<DeploymentSpec, "model">, sdkModel: AiSdkModel): DeploymentSpec {
  const { specificationVersion: version, provider: maker, modelId: model } = sdkModel;
  const asks = ["doGenerate", "doStream", "doEmbed"].some((method) => method in sdkModel);
  if (!asks || typeof maker !== "string" || typeof model !== "string") {
    throw invalid("A model object must be a language or embedding model of the AI SDK.");
  }
  if (!["v2", "v3", "v4"].includes(version)) {
    throw invalid(
      `Model ${model} has the specification ${quote(version)}. Plexus takes v2, v3 and v4, as the providers of AI SDK 5, 6 and 7 have.`,
    );
  }
  const misplaced = OF_THE_OBJECT.find((setting) => given[setting] !== undefined);
  if (misplaced !== undefined) {
    throw invalid(`Model ${model} is an object, which has its own ${misplaced}: leave that out.`);
  }
  // The provider's row in the table supplies the prices and the meaning of error codes.
  const name = /vertex|bedrock/i.exec(maker)?.[0].toLowerCase() ?? maker.split(".")[0];
  const provider = NAMED.find((one) => one.name === name)?.name;
  const price = given.price ?? sdkModel.price;
  return { ...given, model, sdkModel, ...(provider && { provider }), ...(price && { price }) };
}
