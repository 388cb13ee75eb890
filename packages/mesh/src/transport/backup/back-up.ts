import { StorageType, type StreamInfo } from "@nats-io/jetstream";
import { MeshError } from "@plexus/core";
import { assertRestored } from "../streams/restore-mark.ts";
import { NewFolder, type Manifest, type SavedStream, type Write } from "./folder.ts";
import { LATE, inOrder, isOfListener, kindOf, needsTail, type Kind } from "./order.ts";
import {
  Meter,
  summaryOf,
  verifyFiles,
  type BackupOptions,
  type BackupSummary,
} from "./progress.ts";
import { takeSnapshot } from "./snapshot.ts";
import { readTail } from "./tail.ts";
import { BackupConnection, type BrokerAccess } from "./backup-connection.ts";

/**
 * Backs up a mesh's on-disk streams into a new folder while the mesh keeps running, and verifies the files. A failed backup leaves no
 * files. Rejects with `INVALID_INPUT` if the folder is not empty or the mesh does not exist.
 */
export async function backUpMesh(
  mesh: string,
  path: string,
  access: BrokerAccess,
  options: BackupOptions = {},
): Promise<BackupSummary> {
  const began = new Date().toISOString();
  await using connection = await BackupConnection.open(mesh, access, options.signal);
  const found = await connection.own();
  for (const one of found) assertRestored(one);
  if (!found.some((one) => isLasting(mesh, one))) {
    const text = `The broker keeps nothing of a mesh ${mesh} on disk, so there is nothing to back up.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const folder = await NewFolder.make(path);
  try {
    const streams = await new Taking(connection, folder, new Meter("backup", options)).all(found);
    const inMemory = found
      .filter(({ config }) => config.storage === StorageType.Memory)
      .map(({ config }) => config.name);
    const ended = new Date().toISOString();
    const manifest: Manifest = {
      mesh,
      began,
      ended,
      server: connection.version,
      streams,
      inMemory,
    };
    await verifyFiles(path, manifest, options);
    await folder.finish(manifest);
    return summaryOf(manifest);
  } catch (error) {
    await folder.discard();
    throw error;
  }
}

/** True for a stream that belongs in a backup. The registry never does, even if it is on disk because the account has no memory. */
export function isLasting(mesh: string, { config }: StreamInfo): boolean {
  return config.storage === StorageType.File && config.name !== `KV_${mesh}-registry`;
}

/** Copies the streams of a mesh, one after the other. */
class Taking {
  readonly #connection: BackupConnection;
  readonly #folder: NewFolder;
  readonly #meter: Meter;
  /** The streams copied so far, each with its last copied sequence. */
  readonly #taken = new Map<string, { saved: SavedStream; last: number }>();

  constructor(connection: BackupConnection, folder: NewFolder, meter: Meter) {
    this.#connection = connection;
    this.#folder = folder;
    this.#meter = meter;
  }

  async all(found: readonly StreamInfo[]): Promise<SavedStream[]> {
    const connection = this.#connection;
    const first = this.#missing(found);
    for (const { config } of first) {
      if (kindOf(connection.mesh, config.name) !== "keys")
        await this.#take(config.name, first.length);
    }
    await this.#assertUncompacted();
    for (const { saved } of this.#ofKind("commands"))
      saved.reach = (await connection.info(saved.config.name)).state.last_seq;
    for (const kind of LATE) {
      // Dead letters and values were copied before the positions, so they need all their later messages.
      const omits = kind === "tasks" || kind === "results" ? isOfListener : undefined;
      for (const taken of this.#ofKind(kind)) await this.#tail(taken, omits);
    }
    for (const { saved, last } of this.#ofKind("tasks")) saved.reach = last;
    const rest = this.#missing(await connection.own()); // the key buckets, and streams created during the backup
    const streams = this.#taken.size + rest.length;
    for (const { config } of rest) await this.#take(config.name, streams);
    return [...this.#taken.values()].map(({ saved }) => saved);
  }

  #missing(found: readonly StreamInfo[]): StreamInfo[] {
    const { mesh } = this.#connection;
    const wanted = found.filter((one) => isLasting(mesh, one) && !this.#taken.has(one.config.name));
    return inOrder(mesh, wanted);
  }

  #ofKind(kind: Kind): { saved: SavedStream; last: number }[] {
    const { mesh } = this.#connection;
    return [...this.#taken].flatMap(([name, one]) => (kindOf(mesh, name) === kind ? [one] : []));
  }

  async #take(stream: string, streams: number): Promise<void> {
    const connection = this.#connection;
    this.#meter.next(stream, streams);
    await connection.info(stream); // wait for a leader, without which the snapshot request gets no answer
    let described!: Pick<SavedStream, "config" | "state">;
    const snapshot = await this.#folder.add(stream, "snapshot", async (write) => {
      described = await takeSnapshot(connection, stream, this.#counted(write));
    });
    const taken = { saved: { ...described, snapshot, tails: [] }, last: described.state.last_seq };
    this.#taken.set(stream, taken);
    if (needsTail(kindOf(connection.mesh, stream), described.config)) await this.#tail(taken);
  }

  async #tail(
    taken: { saved: SavedStream; last: number },
    omits?: (subject: string) => boolean,
  ): Promise<void> {
    const { config, tails } = taken.saved;
    if (!(await this.#connection.message(config.name, { seq: taken.last + 1, next_by_subj: ">" })))
      return;
    const tail = await this.#folder.add(config.name, "tail", async (write) => {
      taken.last = await readTail(
        this.#connection,
        config,
        taken.last,
        this.#counted(write),
        omits,
      );
    });
    tails.push(tail);
  }

  /** Throws if a journal was compacted during the backup: the saved projections and followers may need the purged events. */
  async #assertUncompacted(): Promise<void> {
    const bucket = `${this.#connection.mesh}-journals`;
    const taken = this.#taken.get(`KV_${bucket}`);
    const query = taken && { seq: taken.last + 1, next_by_subj: `$KV.${bucket}.c.>` };
    if (!query || !(await this.#connection.message(`KV_${bucket}`, query))) return;
    const text = "A journal was compacted while the backup was made. Repeat the backup.";
    throw new MeshError("CONFLICT", text, { retryable: true });
  }

  #counted(write: Write): Write {
    return async (bytes) => {
      await write(bytes);
      this.#meter.count(bytes.length);
    };
  }
}
