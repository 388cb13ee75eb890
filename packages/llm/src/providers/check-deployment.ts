import { quote } from "@plexus/core";
import { checkPrice } from "./prices/own-prices.ts";
import { checkNumber } from "../base/check-number.ts";
import type { DeploymentSpec } from "./families/deployment-spec.ts";
import { PROVIDERS, wireOf } from "./families/table.ts";
import { withUsualSettings } from "./families/variables.ts";
import { providerOptionsProblem } from "./wires/provider-options.ts";
import { checkPromptCache } from "./history/cache-rules.ts";
import { invalid } from "../base/invalid.ts";

/** Characters that a header value cannot contain (RFC 9110, 5.5). */
const UNSENDABLE = /[^\t\x20-\x7e\x80-\xff]/;

/**
 * Normalizes a deployment. Trims the whitespace that files and copied text leave around its URL, key and headers, and fills in missing
 * settings from the provider's environment variables.
 */
export function tidy(given: DeploymentSpec): DeploymentSpec {
  const spec = withUsualSettings(given, process.env);
  const { apiKey, headers } = spec;
  return {
    ...spec,
    ...(spec.baseUrl === undefined ? {} : { baseUrl: trim(spec.baseUrl) }),
    ...(apiKey === undefined ? {} : { apiKey: trim(apiKey) }),
    ...(headers === undefined
      ? {}
      : {
          headers: Object.fromEntries(
            Object.entries(headers)
              .filter(([, value]) => (value as string | undefined) !== undefined)
              .map(([header, value]) => [header, trim(value)]),
          ),
        }),
  };
}

/** Throws `INVALID_CONTRACT` for a deployment that cannot work. The messages never quote a value that may be an API key. */
export function checkDeployment(given: DeploymentSpec): void {
  const { id, model, provider } = given;
  if (typeof model !== "string" || model.trim() === "") {
    const which = id === undefined ? "A deployment" : `Deployment ${id}`;
    throw invalid(`${which} has no model: name the one to ask.`);
  }
  const name = `Deployment ${id ?? model}`;
  if (provider !== undefined && !PROVIDERS.some((one) => one.name === provider)) {
    const known = PROVIDERS.map((one) => one.name).join(", ");
    throw invalid(`${name}: provider is ${quote(provider)}; it can be ${known}.`);
  }
  const { apiKey, headers = {}, baseUrl } = tidy(given);
  if (baseUrl !== undefined) checkUrl(name, baseUrl);
  checkSecret(`${name}: apiKey`, apiKey);
  for (const [header, value] of Object.entries(headers)) {
    try {
      process.getBuiltinModule("node:http").validateHeaderName(header); // an import would load undici, too
    } catch {
      throw invalid(`${name}: headers has a name that is not valid in HTTP.`);
    }
    checkSecret(`${name}: header ${header}`, value);
  }
  checkNumbers(name, given);
  checkPromptCache("INVALID_CONTRACT", `${name}: promptCache`, given.promptCache);
  const problem = providerOptionsProblem(given.providerOptions) ?? placeProblem(tidy(given));
  if (problem !== undefined) throw invalid(`${name}: ${problem}`);
}

/** Validates a deployment's API, region and project. Returns the problem, or undefined. */
function placeProblem(spec: DeploymentSpec): string | undefined {
  const { provider, api, region, project, baseUrl, apiKey, sdkModel } = spec;
  if (sdkModel !== undefined) return undefined;
  const wire = wireOf(spec);
  if (api !== undefined && wire !== (api === "chat" ? "openai" : api)) {
    return "api can be chat or responses, and only for a provider that speaks OpenAI's format.";
  }
  if (region !== undefined && !/^[a-z\d-]+$/.test(region)) {
    return `region is ${quote(region)}; it is a name such as us-east-1 or europe-west4.`;
  }
  if (provider === "bedrock" && region === undefined && !(baseUrl && apiKey)) {
    return "Bedrock needs a region: set AWS_REGION, or give the deployment a region.";
  }
  if (provider === "vertex" && wire === "anthropic" && apiKey && !(baseUrl ?? project)) {
    return "with an access token as apiKey, Claude at Vertex needs a project: set GOOGLE_CLOUD_PROJECT.";
  }
  return undefined;
}

function checkUrl(name: string, baseUrl: string): void {
  const url = URL.parse(baseUrl);
  if (url === null || !/^https?:$/.test(url.protocol)) {
    throw invalid(
      `${name}: baseUrl must be an http or https URL, such as https://gateway.example/v1.`,
    );
  }
  if (url.username !== "" || url.password !== "") {
    throw invalid(
      `${name}: baseUrl must be without user and password: give them as a header (authorization).`,
    );
  }
}

function checkSecret(what: string, value: unknown): void {
  if (value === undefined || value === null) return;
  if (typeof value !== "string") throw invalid(`${what} must be a text.`);
  const at = value.search(UNSENDABLE);
  if (at === -1) return;
  const found = /[\r\n]/.test(value[at]!) ? "a line break" : "one that HTTP cannot send";
  throw invalid(`${what}: character ${at + 1} of ${value.length} is ${found}.`);
}

function checkNumbers(name: string, spec: DeploymentSpec): void {
  const check = (key: string, value: unknown, rule: Parameters<typeof checkNumber>[3]): void =>
    checkNumber("INVALID_CONTRACT", `${name}: ${key}`, value, rule);
  const { price, breaker } = spec;
  check("weight", spec.weight, "more than 0");
  check("concurrency", spec.concurrency, "1 or more");
  check("queue", spec.queue, "0 or more");
  check("rpm", spec.rpm, "0 or more");
  check("tpm", spec.tpm, "0 or more");
  check("breaker.minimumCalls", breaker?.minimumCalls, "0 or more");
  check("breaker.errorPercent", breaker?.errorPercent, "0 or more");
  if (price !== undefined) checkPrice(name, price);
}

function trim(value: string): string {
  return typeof value === "string" ? value.trim() : value;
}
