import type { DeploymentSpec } from "./deployment-spec.ts";
import { familyOf, usesProviderUrl, wireOf } from "./table.ts";

/** Environment variables. */
export type Variables = Readonly<Record<string, string | undefined>>;

/** The value of the first of these variables that is set and not empty. */
export function firstOf(env: Variables, names: readonly string[]): string | undefined {
  return names.map((name) => env[name]?.trim()).find(Boolean);
}

/** Fills in a deployment's missing key, region and project from its provider's usual environment variables. */
export function withUsualSettings(spec: DeploymentSpec, env: Variables): DeploymentSpec {
  if (spec.sdkModel !== undefined) return spec;
  const apiKey = spec.apiKey ?? firstOf(env, keyVariablesOf(spec));
  const keyed = apiKey === undefined ? spec : { ...spec, apiKey };
  if (spec.provider === "bedrock") {
    const inAddress = /\.([a-z]{2}(?:-[a-z]+)+-\d)\./.exec(spec.baseUrl ?? "")?.[1];
    const region = spec.region ?? inAddress ?? firstOf(env, ["AWS_REGION", "AWS_DEFAULT_REGION"]);
    return { ...keyed, ...(region !== undefined && { region }) };
  }
  if (spec.provider !== "vertex") return keyed;
  const region = spec.region ?? firstOf(env, ["GOOGLE_VERTEX_LOCATION", "GOOGLE_CLOUD_LOCATION"]);
  const project = spec.project ?? firstOf(env, ["GOOGLE_VERTEX_PROJECT", "GOOGLE_CLOUD_PROJECT"]);
  return { ...keyed, ...(region !== undefined && { region }), ...(project && { project }) };
}

/** The variables to read the key from. Many servers speak OpenAI's format under a provider's name, and must not get its key unasked. */
function keyVariablesOf(spec: DeploymentSpec): readonly string[] {
  const { name, wire, keyVariables = [] } = familyOf(spec);
  if (spec.provider !== name || (name === "vertex" && wireOf(spec) === "anthropic")) return [];
  if (usesProviderUrl(spec) || spec.isUsualAddress) return keyVariables;
  return wire === "openai" ? [] : keyVariables.slice(0, 1);
}
