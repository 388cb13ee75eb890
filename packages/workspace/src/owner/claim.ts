import type { Verdict } from "@plexus/core";
import type { CommandContext } from "../base/mesh-port.ts";
import { missingContents, restoreContents } from "../base/missing-contents.ts";
import type { WorkspaceServices } from "../base/services.ts";

interface Named {
  readonly path: string;
  readonly hash?: string | undefined;
  readonly size: number;
}

/** Ensures that the contents these events refer to are stored and protected from pruning. Rejects with `NO_FILE` if one is missing. */
export async function claimContents(
  services: WorkspaceServices,
  { key, version }: CommandContext,
  events: Verdict["events"],
): Promise<void> {
  const files = events.flatMap(contentsIn);
  const sizes = new Map(files.flatMap(({ hash, size }) => (hash && size ? [[hash, size]] : [])));
  if (sizes.size === 0) return;
  const names = [...sizes].map(([hash, size]) => ({ hash, size }));
  const absent = (await services.mesh.claim?.(key, version, names)) ?? [];
  const missing = await restoreContents(services, absent);
  const first = files.find(({ hash }) => hash === missing[0]?.hash);
  if (missing.length > 0) throw missingContents(first!.path, missing);
}

function contentsIn([name, data]: Verdict["events"][number]): readonly Named[] {
  if (name === "committed") return data.changes;
  if (name !== "conflict_detected" || !data.open) return [];
  const merges = data.clashes.flatMap(({ path, merged }) => (merged ? [{ ...merged, path }] : []));
  return [...data.request.writes, ...merges];
}
