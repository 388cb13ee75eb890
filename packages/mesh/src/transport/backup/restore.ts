import { randomUUID } from "node:crypto";
import { join } from "node:path";
import type { StreamInfo } from "@nats-io/jetstream";
import { MeshError, isMeshError, mapConcurrently, sleep, type Identity } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { SESSIONS_ENDED, restoreMark, restoreOf } from "../jetstream/restore-mark.ts";
import { isLasting } from "./back-up.ts";
import { readManifest, type Manifest, type Restored } from "./folder.ts";
import {
  Meter,
  summaryOf,
  verifyFiles,
  type BackupOptions,
  type BackupSummary,
} from "./progress.ts";
import { RollForward } from "./roll-forward.ts";
import { putSnapshot } from "./snapshot.ts";
import { AT_ONCE, BackupConnection, type BrokerAccess } from "./backup-connection.ts";
import { timestampSigner } from "./timestamp-signer.ts";

const MOST_NAMED = 5;
const LOOK_MS = 50;
/** How long a cluster may make no progress in copying a stream before the restore fails. */
const PATIENCE_MS = 120_000;
/** A replica's first request for a restored stream's messages may be lost. It retries after 5 s, and appears current until then. */
const SECOND_REQUEST_MS = 6_000;

interface RestoreOptions extends BackupOptions {
  readonly mesh?: string | undefined;
  /**
   * The admin identity that signs the original storage time of messages stored during the backup. Without it, a secured mesh checks their
   * signatures as of the restore.
   */
  readonly admin?: Identity | undefined;
  /** Keeps the backup's sessions, also those that have been revoked since. Default: all end. */
  readonly keepSessions?: boolean | undefined;
}

const nameOf = ({ config }: StreamInfo): string => config.name;

/** Reads all files of a backup. Rejects with `INVALID_INPUT` if it is incomplete or damaged. */
export async function verifyBackup(
  path: string,
  options: BackupOptions = {},
): Promise<BackupSummary> {
  const manifest = await readManifest(path);
  await verifyFiles(path, manifest, options);
  return summaryOf(manifest);
}

/**
 * Restores a backup's streams on a broker or cluster. Before changing anything, it rejects with `INVALID_INPUT` if the backup is damaged or
 * of another `mesh`, `CONFLICT` if the broker already holds the mesh, and `INCOMPATIBLE_BROKER` if the broker is older. No process can join
 * until the restore has succeeded. An interrupted restore may be repeated.
 */
export async function restoreMesh(
  path: string,
  access: BrokerAccess,
  options: RestoreOptions = {},
): Promise<BackupSummary> {
  const manifest = await readManifest(path);
  const { mesh, streams } = manifest;
  if (options.mesh !== undefined && options.mesh !== mesh) {
    const text = `${path} is a backup of mesh ${mesh}, not of ${options.mesh}. A restore cannot rename a mesh.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  await verifyFiles(path, manifest, options);
  await using connection = await BackupConnection.open(mesh, access, options.signal);
  assertVersion(connection.version, manifest.server);
  const target = new Target(connection);
  const leftovers = await target.leftovers(manifest);
  await target.close();
  try {
    for (const name of leftovers) await connection.streams.remove(name);
    const meter = new Meter("restore", options);
    const restored: Restored[] = [];
    for (const saved of streams) {
      meter.next(saved.config.name, streams.length);
      await target.assertStillOurs();
      const state = await putSnapshot(
        connection,
        saved,
        join(path, saved.snapshot.file),
        meter.count,
      );
      restored.push({ ...saved, last: state.last_seq });
    }
    if (connection.link.clustered) await sleep(SECOND_REQUEST_MS, connection.signal);
    for (const { config } of streams) await target.settled(config.name);
    const signTimestamp =
      options.admin && timestampSigner(options.admin, manifest.began, connection.link.maxPayload);
    await new RollForward(connection, path, manifest, signTimestamp).all(restored, meter.count);
    if (!options.keepSessions) await endSessions(connection);
    await target.open();
  } catch (cause) {
    if (!isMeshError(cause)) throw cause;
    const text = `${cause.message} The restore is not finished: remove the cause, and repeat it.`;
    throw new MeshError(cause.code, text, { cause, details: cause.details });
  }
  return summaryOf(manifest);
}

/**
 * Empties each slot of the table of sessions, and stores the time for their webhooks, which can
 * outlive a session. The bucket's other keys list revocations, and stay.
 */
async function endSessions(connection: BackupConnection): Promise<void> {
  const bucket = `${connection.mesh}-+tokens`;
  const found = await connection.streams.info(`KV_${bucket}`, ">");
  if (found === undefined) return;
  const slots = Object.keys(found.state.subjects ?? {}).filter((one) => /\.[\da-f]{4}$/.test(one));
  await mapConcurrently([...slots, `$KV.${bucket}.${SESSIONS_ENDED}`], AT_ONCE, (subject) =>
    connection.store({ subject, headers: [["KV-Operation", ["DEL"]]], data: "" }),
  );
}

/** Rejects an older broker: the snapshot format changes between minor versions, and a server reads only its own and earlier ones. */
function assertVersion(target: string, source: string): void {
  const [have, need] = [target, source].map((version) => {
    const [major = 0, minor = 0] = version.split(".").map(Number);
    return major * 1_000 + minor;
  });
  if (!(have! < need!)) return;
  const text = `The backup is of nats-server ${source}, and this one is ${target}, which cannot read it. Upgrade the broker first.`;
  throw new MeshError("INCOMPATIBLE_BROKER", text);
}

/** The broker that a mesh is restored into. During the restore, a marked placeholder stream takes the registry's name. */
class Target {
  readonly #connection: BackupConnection;
  readonly #registry: string;
  readonly #id = randomUUID();

  constructor(connection: BackupConnection) {
    this.#connection = connection;
    this.#registry = `KV_${connection.mesh}-registry`;
  }

  /** The streams to delete first: empty ones, and those of an interrupted restore. Throws `CONFLICT` if the mesh already exists. */
  async leftovers({ mesh, streams: saved }: Manifest): Promise<string[]> {
    const connection = this.#connection;
    const { streams, silent } = await connection.list();
    // An empty lease bucket must go too, or its version would pass for that of the restored data.
    const wanted = new Set([...saved.map(({ config }) => config.name), `KV_${mesh}-leases`]);
    const registry = await connection.streams.info(this.#registry);
    const lasting = streams.filter((one) => isLasting(mesh, one));
    const brokenOff = registry !== undefined && restoreOf(registry) !== undefined;
    const held = [...lasting.filter(({ state }) => state.messages > 0).map(nameOf), ...silent];
    if (!brokenOff && held.length > 0) {
      const named = held.slice(0, MOST_NAMED).join(", ") + (held.length > MOST_NAMED ? ", …" : "");
      const text = `The broker already holds mesh ${mesh} (${named}). Nothing was changed. Restore into a broker that does not, or delete the mesh's streams first.`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    const watches = registry ? await connection.streams.consumers(this.#registry) : [];
    if (watches.some(({ push_bound }) => push_bound)) {
      const text = `Processes of mesh ${mesh} are connected to the broker. Nothing was changed. Stop them, and start them after the restore.`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    const found = [...streams.map(nameOf), ...silent].filter((name) => wanted.has(name));
    return [...new Set([...found, ...(brokenOff ? lasting.map(nameOf) : [])])];
  }

  /** Replaces the registry's stream with a placeholder stream, so that no process can join during the restore. */
  async close(): Promise<void> {
    const { streams, mesh } = this.#connection;
    const name = this.#registry;
    const metadata = restoreMark(this.#id);
    const found = await streams.info(name);
    if (found && restoreOf(found) !== undefined) await streams.update(name, { metadata });
    else {
      if (found) await streams.remove(name);
      await streams.make({ name, subjects: [`$KV.${mesh}-registry.>`], metadata });
    }
    await this.assertStillOurs();
  }

  async assertStillOurs(): Promise<void> {
    const found = await this.#connection.streams.info(this.#registry);
    if (found && restoreOf(found) === this.#id) return;
    const text = "Another restore has begun, or a process has joined the mesh meanwhile.";
    throw new MeshError("CONFLICT", text);
  }

  /** Waits until all replicas have a stream. A cluster restores it on one server, from which the others then copy it. */
  async settled(stream: string): Promise<void> {
    const { link, signal } = this.#connection;
    for (let before = "", movedMs = nowMs(); link.clustered; await sleep(LOOK_MS, signal)) {
      const { cluster, config } = await this.#connection.info(stream);
      const peers = cluster?.replicas ?? [];
      const current = peers.filter((peer) => peer.current).length + 1;
      if (cluster?.leader && current >= config.num_replicas) return;
      const lags = peers.map(({ lag }) => lag).join();
      if (lags !== before) [before, movedMs] = [lags, nowMs()];
      if (nowMs() - movedMs > PATIENCE_MS)
        throw new MeshError("TIMEOUT", `Only ${current} servers have a copy of ${stream}.`);
    }
  }

  /** Deletes the placeholder, so that processes can join. The first one creates the registry. */
  async open(): Promise<void> {
    await this.assertStillOurs();
    await this.#connection.api(`STREAM.DELETE.${this.#registry}`);
  }
}
