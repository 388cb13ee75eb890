import { MeshError, isMeshError, mapConcurrently } from "@plexus/core";
import type { ContentName } from "./content-name.ts";
import { CONCURRENCY } from "./concurrency.ts";
import type { WorkspaceServices } from "./services.ts";

/** Stores missing file contents again, from this process's cache or from those that pruning set aside. Resolves to those not found. */
export async function restoreContents(
  services: WorkspaceServices,
  names: readonly ContentName[],
): Promise<ContentName[]> {
  const missing: ContentName[] = [];
  await mapConcurrently(names, CONCURRENCY, async (name) => {
    try {
      await services.put(await services.get(name));
    } catch (error) {
      if (!isMeshError(error, "NO_FILE")) throw error;
      missing.push(name);
    }
  });
  return missing;
}

/** Creates the error with which a workspace's owner refuses a commit whose file contents are not stored. */
export function missingContents(path: string, missing: readonly ContentName[]): MeshError {
  const text = `Nothing is committed, because the content for ${path} is not stored. A prune may have deleted it meanwhile. Write the file again.`;
  return new MeshError("NO_FILE", text, { details: { missing } });
}

/** Sends a command to the owner. If the owner reports missing contents that this process can restore, stores them and retries once. */
export async function withContents<T>(
  services: WorkspaceServices,
  send: () => Promise<T>,
): Promise<T> {
  try {
    return await send();
  } catch (error) {
    if (!isMeshError(error, "NO_FILE")) throw error;
    const { missing } = Object(error.details) as { missing?: ContentName[] };
    if (missing === undefined || (await restoreContents(services, missing)).length > 0) throw error;
    return send();
  }
}
