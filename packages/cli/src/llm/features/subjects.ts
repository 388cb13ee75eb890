import { defined, didYouMean, quote } from "@plexus/core";
import { environmentGroups, resolveGroups, type DeploymentSpec, type GroupSpec } from "@plexus/llm";
import { findMeshFile, readMeshFile } from "../../dev/mesh-file.ts";
import { UsageError, asUsage } from "../../terminal/exit-codes.ts";

/** Which models the user has named. */
export interface Choice {
  readonly baseUrl?: string;
  readonly model?: string;
  readonly provider?: string;
  readonly embeddingModel?: string;
  readonly group?: string;
  readonly meshFile?: string;
}

/** The deployments to try, and what the user has called them. */
export interface Subjects {
  readonly name: string;
  readonly language: readonly DeploymentSpec[];
  readonly embedding: readonly DeploymentSpec[];
}

const EMBEDDING = "embedding";

/** A group of the mesh file, or else the model that the flags and PLEXUS_LLM_… name. Throws `UsageError`. */
export async function subjectsOf(choice: Choice): Promise<Subjects> {
  const { group, meshFile, baseUrl, model, provider, embeddingModel } = choice;
  if (group === undefined) {
    if (meshFile !== undefined) throw new UsageError("--mesh-file needs --group.");
    const env = {
      ...process.env,
      ...defined({
        PLEXUS_LLM_BASE_URL: baseUrl,
        PLEXUS_LLM_MODEL: model,
        PLEXUS_LLM_PROVIDER: provider,
        PLEXUS_LLM_EMBEDDING_MODEL: embeddingModel,
      }),
    };
    const groups = asUsage(() => environmentGroups(env));
    return { name: env.PLEXUS_LLM_MODEL!, ...deploymentsOf(groups, "default") };
  }
  if ((baseUrl ?? model ?? provider ?? embeddingModel) !== undefined) {
    throw new UsageError("A group has its own models: give --group or a model, not both.");
  }
  const path = meshFile ?? findMeshFile();
  if (!path)
    throw new UsageError("--group needs a mesh file, and there is none: give --mesh-file.");
  const { gateway } = await readMeshFile(path, new Map());
  const groups = asUsage(() =>
    resolveGroups((gateway && gateway.models?.groups) || {}, process.env),
  );
  if (!Object.hasOwn(groups, group)) {
    const hint = didYouMean(group, Object.keys(groups));
    throw new UsageError(`gateway.models of the mesh file has no group ${quote(group)}.${hint}`);
  }
  return { name: group, ...deploymentsOf(groups, group) };
}

function deploymentsOf(groups: Record<string, GroupSpec>, name: string): Omit<Subjects, "name"> {
  return {
    language: name === EMBEDDING ? [] : groups[name]!.deployments,
    embedding: groups[EMBEDDING]?.deployments ?? [],
  };
}
