import { didYouMean, quote, type Duration } from "@plexus/core";
import {
  environmentGroups,
  isModelName,
  resolveGroups,
  type DeploymentSpec,
  type GroupSpec,
} from "@plexus/llm";
import { findMeshFile, readMeshFile } from "../../dev/mesh-file.ts";
import { UsageError, asUsage } from "../../terminal/exit-codes.ts";

export interface Choice {
  readonly models?: readonly string[];
  readonly meshFile?: string;
  readonly cheapFirst?: true;
  readonly timeout?: Duration;
}

/** The groups of models in a mesh file. */
export async function declaredGroups(meshFile = findMeshFile()) {
  const gateway = meshFile && (await readMeshFile(meshFile, new Map())).gateway;
  return resolveGroups((gateway && gateway.models?.groups) || {}, process.env);
}

/** The groups to open, and the names of those that are compared. */
export async function contendersOf(
  choice: Choice,
): Promise<{ groups: Record<string, GroupSpec>; names: string[] }> {
  const { meshFile, timeout = "2m" } = choice;
  const declared = await declaredGroups(meshFile);
  const { PLEXUS_LLM_MODEL, PLEXUS_LLM_STRONG_MODEL } = process.env;
  const known = Object.keys(declared).filter((one) => one !== "embedding");
  const usual =
    known.length > 0 ? known : [PLEXUS_LLM_MODEL || [], PLEXUS_LLM_STRONG_MODEL || []].flat();
  const names = [...new Set(choice.models ?? usual)];
  if (names.length === 0)
    throw new UsageError("Name the models: --models openai/gpt-4o-mini,anthropic/claude-haiku-4-5");
  // Disable fallbacks, or a fallback model's answer would be measured under the name of the model that has failed.
  const groups: Record<string, GroupSpec> = Object.fromEntries(
    Object.entries(declared).map(([name, group]) => [name, { ...group, fallback: [] }]),
  );
  for (const name of names.filter((one) => !known.includes(one))) {
    const taken = Object.values(declared)
      .flatMap(({ deployments }) => deployments)
      .find(({ id, model }) => (id ?? model) === name);
    groups[name] = {
      deployments: [taken ?? { ...deploymentOf(name, known), id: name, timeout }],
      timeout,
    };
  }
  if (choice.cheapFirst) {
    if (names.length < 2)
      throw new UsageError(
        "--cheap-first needs two --models: the cheap one first, the strong one last.",
      );
    const [cheap, strong] = [names[0]!, names.at(-1)!];
    names.push(`${cheap} → ${strong}`);
    groups[names.at(-1)!] = { ...groups[cheap]!, cheapFirst: { strong } };
  }
  return { groups, names };
}

/** Resolves a model's name. A bare name uses PLEXUS_LLM_…, and `provider:model` gets that URL and key only for the same provider. */
function deploymentOf(name: string, groups: readonly string[]): DeploymentSpec {
  const { env } = process;
  if (isModelName(name) && !hasSlashedNames(env)) return named(name, name);
  const [, provider, rest] = /^([a-z]+):(.+)$/.exec(name) ?? [];
  const isOwn = provider !== undefined && provider === env["PLEXUS_LLM_PROVIDER"];
  // Do not mistake an Ollama tag, as in mistral:7b, for the form `provider:model`.
  if (provider !== undefined && !isOwn && !/^(\d|latest$|instruct$)/.test(rest!)) {
    const key = env[`${provider.toUpperCase()}_API_KEY`];
    try {
      return first({
        PLEXUS_LLM_PROVIDER: provider,
        PLEXUS_LLM_MODEL: rest,
        PLEXUS_LLM_API_KEY: key,
      });
    } catch {
      // The prefix is not a provider, so the colon belongs to the model's name.
    }
  }
  const usual = env["PLEXUS_LLM_MODEL"] ?? "";
  if (isModelName(usual) && !env["PLEXUS_LLM_PROVIDER"] && !env["PLEXUS_LLM_BASE_URL"])
    return named(`${providerIn(usual)}/${name}`, name);
  const model = isOwn ? rest : name;
  const key =
    env["PLEXUS_LLM_API_KEY"] ||
    (isOwn && !env["PLEXUS_LLM_BASE_URL"] ? env[`${provider.toUpperCase()}_API_KEY`] : undefined);
  try {
    return first({
      ...env,
      PLEXUS_LLM_MODEL: model,
      PLEXUS_LLM_PRICE: priceOf(model),
      PLEXUS_LLM_API_KEY: key,
    });
  } catch (error) {
    throw new UsageError(
      `${quote(name)} is neither a group of the mesh file nor provider/model.${didYouMean(name, groups)} ${(error as Error).message}`,
    );
  }
}

/** `provider/model` gets PLEXUS_LLM_API_KEY only if that is a key of the same provider. */
function named(model: string, asWritten: string): DeploymentSpec {
  const { PLEXUS_LLM_PROVIDER, PLEXUS_LLM_MODEL = "", PLEXUS_LLM_API_KEY } = process.env;
  const isOwn = providerIn(model) === (PLEXUS_LLM_PROVIDER || providerIn(PLEXUS_LLM_MODEL));
  const others = Object.entries(process.env).filter(([name]) => !name.startsWith("PLEXUS_LLM_"));
  const env = {
    ...Object.fromEntries(others),
    PLEXUS_LLM_MODEL: model,
    PLEXUS_LLM_PRICE: priceOf(asWritten),
    PLEXUS_LLM_API_KEY: isOwn ? PLEXUS_LLM_API_KEY : undefined,
  };
  return asUsage(() => first(env));
}

function providerIn(model: string): string | undefined {
  return model.split("/")[0];
}

function priceOf(model: string | undefined): string | undefined {
  const prefix = ["", "STRONG_"].find((one) => process.env[`PLEXUS_LLM_${one}MODEL`] === model);
  return prefix === undefined ? undefined : process.env[`PLEXUS_LLM_${prefix}PRICE`];
}

/** Whether the provider's own model names contain a slash, like `openai/gpt-oss-120b` at gateways, OpenRouter and open-model servers. */
function hasSlashedNames({
  PLEXUS_LLM_BASE_URL,
  PLEXUS_LLM_PROVIDER = "",
}: NodeJS.ProcessEnv): boolean {
  return (
    Boolean(PLEXUS_LLM_BASE_URL) || /^(?:openrouter|groq|ollama|vllm)$/.test(PLEXUS_LLM_PROVIDER)
  );
}

function first(env: NodeJS.ProcessEnv): DeploymentSpec {
  return environmentGroups(env)["default"]!.deployments[0]!;
}
