// The lease bucket stores the mesh's version, because it is on disk and every role may read it.
// The registry, which every process reads when it connects, has a copy until the broker restarts.
import type { StreamConfig } from "@nats-io/jetstream";
import { MeshError, isMeshError } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import { Streams } from "./streams.ts";

/** The newest version of the stored formats that this release opens. */
const MESH_VERSION = 1;
const KEY = "plexus.version";
const API_TIMEOUT_MS = 5_000;

type Described = Pick<StreamConfig, "metadata">;

/** The stream metadata that states this release's version of the mesh. */
export const VERSION_METADATA = { [KEY]: String(MESH_VERSION) };

export function statesVersion({ metadata }: Described): boolean {
  return metadata?.[KEY] !== undefined;
}

/** The version that a stream states, if this release cannot open it. No version means version 1. */
export function newerVersionIn({ metadata }: Described): string | undefined {
  const version = metadata?.[KEY] ?? "1";
  return Number(version) <= MESH_VERSION ? undefined : version;
}

/** Throws `INCOMPATIBLE_BROKER`, with the details `"newer mesh"`, for a stream of a newer mesh. */
export function assertKnownVersion(mesh: string, config: Described): void {
  const version = newerVersionIn(config);
  if (version === undefined) return;
  const text = `Mesh ${mesh} is stored in version ${version}, and this release of Plexus opens versions up to ${MESH_VERSION}. Upgrade Plexus, or restore a backup from before the mesh's upgrade.`;
  throw new MeshError("INCOMPATIBLE_BROKER", text, { details: "newer mesh" });
}

/** Checks the version on disk. Returns false if hand-written permissions hide the lease bucket. */
export async function checkStoredVersion(link: Link, mesh: string): Promise<boolean> {
  const { refusals, api } = link;
  const stream = `KV_${mesh}-leases`;
  const subject = `${api}.STREAM.INFO.${stream}`;
  const stopIgnoring = refusals.listen((refused) => refused === subject);
  try {
    const read = () => new Streams(link, API_TIMEOUT_MS, 0).info(stream);
    const found = await refusals.trying([subject], read);
    if (found !== undefined) assertKnownVersion(mesh, found.config);
    return true;
  } catch (error) {
    if (!isMeshError(error, "UNAUTHORIZED")) throw error;
    await refusals.settled();
    return false;
  } finally {
    stopIgnoring();
  }
}
