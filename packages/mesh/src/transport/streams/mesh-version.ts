// The lease bucket stores the mesh's version, because it is on disk and every role may read it.
// The registry, which every process reads when it connects, has a copy until the broker restarts.
import type { StreamConfig, StreamInfo } from "@nats-io/jetstream";
import { MeshError, isMeshError } from "@plexus/core";
import { MESH_VERSION } from "../../base/mesh-version.ts";
import type { Link } from "../connection/link.ts";
import { Streams } from "./streams.ts";

const KEY = "plexus.version";
const API_TIMEOUT_MS = 5_000;

export type { StreamInfo };
type Described = Pick<StreamConfig, "metadata">;

/** The stream metadata that states this release's version of the mesh. */
export const VERSION_METADATA = { [KEY]: String(MESH_VERSION) };

const migrated = new WeakSet<Link>();

/** True once this connection knows that the mesh has this release's version. */
export function isMigrated(link: Link): boolean {
  return migrated.has(link);
}

export function noteMigrated(link: Link): void {
  migrated.add(link);
}

/** The metadata of a new registry or lease bucket. Creating one must not pass for a migration. */
export function versionMetadata(link: Link): Record<string, string> {
  return isMigrated(link) ? VERSION_METADATA : {};
}

export function statesVersion({ metadata }: Described): boolean {
  return metadata?.[KEY] !== undefined;
}

/** No version means version 1. */
function versionIn({ metadata }: Described): string {
  return metadata?.[KEY] ?? "1";
}

export function hasCurrentVersion(config: Described): boolean {
  return Number(versionIn(config)) === MESH_VERSION;
}

/** The version that a stream states, if this release cannot open it. */
export function newerVersionIn(config: Described): string | undefined {
  const version = versionIn(config);
  return Number(version) <= MESH_VERSION ? undefined : version;
}

/** Throws `INCOMPATIBLE_BROKER`, with the details `"newer mesh"`, for a stream of a newer mesh. */
export function assertKnownVersion(mesh: string, config: Described): void {
  const version = newerVersionIn(config);
  if (version === undefined) return;
  const text = `Mesh ${mesh} is stored in version ${version}, and this release of Plexus opens versions up to ${MESH_VERSION}. Upgrade Plexus, or restore a backup from before the mesh's upgrade.`;
  throw new MeshError("INCOMPATIBLE_BROKER", text, { details: "newer mesh" });
}

/** Reads the info of the lease bucket, which is `"refused"` if hand-written permissions hide it. */
export function leaseBucketInfo(
  link: Link,
  mesh: string,
): Promise<StreamInfo | "refused" | undefined> {
  const stream = `KV_${mesh}-leases`;
  const read = () => new Streams(link, API_TIMEOUT_MS, 0).info(stream);
  return ifPermitted(link, `INFO.${stream}`, read);
}

/** Makes one request of the API for streams. A refusal is neither logged nor audited. */
export async function ifPermitted<T>(
  { refusals, api }: Link,
  name: string,
  request: () => Promise<T>,
): Promise<T | "refused"> {
  const subject = `${api}.STREAM.${name}`;
  const stopIgnoring = refusals.listen((refused) => refused === subject);
  try {
    return await refusals.trying([subject], request);
  } catch (error) {
    if (!isMeshError(error, "UNAUTHORIZED")) throw error;
    await refusals.settled();
    return "refused";
  } finally {
    stopIgnoring();
  }
}
