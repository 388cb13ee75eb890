// Takes a mesh from version 1 to version 2. The version is raised last, so an interrupted migration
// runs again, and several processes may run it at once: each step must be safe to repeat. It also
// runs on a mesh that states no version, which may be empty, restored, or migrated already.
import { MeshError, isMeshError, isTransient, sleep } from "@plexus/core";
import { MESH_VERSION } from "./base/mesh-version.ts";
import { assertNoOlderHost } from "./runtime/membership/older-hosts.ts";
import type { Runtime } from "./runtime/runtime.ts";
import type { Link } from "./transport/connection/link.ts";
import type { LeaseStore } from "./transport/stores/lease-store.ts";
import { accountOf } from "./transport/streams/account.ts";
import {
  VERSION_METADATA,
  assertKnownVersion,
  hasCurrentVersion,
  ifPermitted,
  isMigrated,
  leaseBucketInfo,
  noteMigrated,
  statesVersion,
  type StreamInfo,
} from "./transport/streams/mesh-version.ts";
import { Streams } from "./transport/streams/streams.ts";

/** The time in which a running host reconnects to a restarted broker and registers again. */
const REJOIN_MS = 2_000;

/**
 * Migrates the mesh, unless it has this release's version. Throws `CONFLICT` while an older host
 * runs, and `INCOMPATIBLE_BROKER` with the details `"older mesh"` if this user may not migrate it.
 */
export async function migrate(runtime: Runtime, leases: LeaseStore): Promise<void> {
  const { link, log } = runtime;
  const { mesh } = runtime.subjects;
  if (isMigrated(link)) return;
  const bucket = await leaseBucketInfo(link, mesh);
  const registry = await new Streams(link).info(`KV_${mesh}-registry`);
  const stating = [
    ...(typeof bucket === "object" ? [bucket] : []),
    ...(registry && statesVersion(registry.config) ? [registry] : []),
  ];
  for (const { config } of stating) assertKnownVersion(mesh, config);
  const older = stating.filter(({ config }) => !hasCurrentVersion(config));

  if (older.length > 0) {
    if (link.refusals.role) throw needsAdmin(mesh);
    if (registry) await sleep(Math.max(0, REJOIN_MS - ageMs(registry)));
    await assertNoOlderHost(runtime);
  } else if (bucket === "refused" || link.refusals.role) return;

  // Version 2 changes no stored form yet, so there is no step before the version is raised.
  if (bucket === undefined) await createLeaseBucket(link, mesh, leases);
  for (const stream of older) if (!(await raiseVersion(link, stream))) throw needsAdmin(mesh);
  // Without this copy, each process has to read the lease bucket.
  if (registry && !statesVersion(registry.config)) await raiseVersion(link, registry);
  noteMigrated(link);
  if (older.length > 0) log.info({ version: MESH_VERSION }, "the mesh is migrated");
}

/**
 * Stores the version where 0.10.0 looks for it after a restart of the broker. An account that limits
 * its streams may need the stream for other data, so its mesh gets the bucket with the first lease.
 */
async function createLeaseBucket(link: Link, mesh: string, leases: LeaseStore): Promise<void> {
  if ((await accountOf(link))?.maxStreams !== Infinity) return;
  try {
    await ifPermitted(link, `CREATE.KV_${mesh}-leases`, () => leases.make(VERSION_METADATA));
  } catch (error) {
    // A mesh that only makes calls needs no disk.
    if (!isMeshError(error) || isTransient(error)) throw error;
  }
}

/** Resolves to false if this user may not change the stream. */
async function raiseVersion(link: Link, { config }: StreamInfo): Promise<boolean> {
  const metadata = { ...config.metadata, ...VERSION_METADATA };
  const update = () => new Streams(link).update(config.name, { metadata });
  return (await ifPermitted(link, `UPDATE.${config.name}`, update)) !== "refused";
}

function ageMs({ created, ts }: StreamInfo): number {
  return (ts === undefined ? Date.now() : Date.parse(ts)) - Date.parse(created);
}

function needsAdmin(mesh: string): MeshError {
  const text = `Mesh ${mesh} is stored in version 1, and this user may not migrate it to version ${MESH_VERSION}. Stop the hosts of the earlier release, and run plexus migrate with an admin's credentials, or plexus auth push.`;
  return new MeshError("INCOMPATIBLE_BROKER", text, { details: "older mesh" });
}
