import { StorageType, type StreamInfo } from "@nats-io/jetstream";
import { MeshError, mapConcurrently } from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import { assertKnownVersion } from "../streams/mesh-version.ts";
import { assertRestored } from "../jetstream/restore-mark.ts";
import { Cut } from "./cut.ts";
import { NewFolder, type Manifest, type SavedStream, type Write } from "./folder.ts";
import { LiveFeeds } from "./live-feeds.ts";
import { copyOf, inOrder, kindOf, overwrites, type Copy } from "./order.ts";
import {
  Meter,
  summaryOf,
  verifyFiles,
  type BackupOptions,
  type BackupSummary,
} from "./progress.ts";
import { isGivenUp, takeSnapshot } from "./snapshot.ts";
import { readTail, writeLines } from "./tail.ts";
import { AT_ONCE, BackupConnection, type BrokerAccess } from "./backup-connection.ts";

/** How many instants a backup tries, before it accepts one at which it has missed a message. */
const TRIES = 8;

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
  for (const one of found) {
    assertRestored(one);
    assertKnownVersion(mesh, one.config);
  }
  if (!found.some((one) => isLasting(mesh, one))) {
    const text = `The broker keeps nothing of a mesh ${mesh} on disk, so there is nothing to back up.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const folder = await NewFolder.make(path);
  try {
    const copied = await new Taking(connection, folder, new Meter("backup", options)).all(found);
    const inMemory = found
      .filter(({ config }) => config.storage === StorageType.Memory)
      .map(({ config }) => config.name);
    const ended = new Date().toISOString();
    const manifest: Manifest = {
      mesh,
      began,
      ended,
      server: connection.version,
      ...copied,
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

/** A stream that has been copied, up to the sequence `last`. */
interface Taken {
  readonly saved: SavedStream;
  last: number;
}

/** Copies the streams of a mesh as they are at one instant. */
class Taking {
  readonly #connection: BackupConnection;
  readonly #folder: NewFolder;
  readonly #meter: Meter;
  readonly #taken = new Map<string, Taken>();

  constructor(connection: BackupConnection, folder: NewFolder, meter: Meter) {
    this.#connection = connection;
    this.#folder = folder;
    this.#meter = meter;
  }

  async all(found: readonly StreamInfo[]): Promise<Pick<Manifest, "streams" | "instant">> {
    const connection = this.#connection;
    await this.#catchUp(found);
    const { cut, missedIn, streams, tails, acknowledged } = await this.#findInstant();
    for (const { taken, messages } of tails) {
      const { config } = taken.saved;
      const fill = (write: Write) => writeLines(messages, this.#counted(write));
      if (messages.length > 0)
        taken.saved.tails.push(await this.#folder.add(config.name, "tail", fill));
      taken.last = messages.at(-1)?.sequence ?? taken.last;
    }
    for (const { config, state } of this.#only("extended", streams)) {
      const kind = kindOf(connection.mesh, config.name);
      const { saved, last } = this.#taken.get(config.name)!;
      if (kind === "tasks" || kind === "commands") saved.reach = Math.max(last, state.last_seq);
    }
    for (const log of this.#only("trimmed", streams)) {
      const { name } = log.config;
      const end = await cut.endOf(log);
      const { saved } = await this.#take(name, streams);
      // Ask again, because the stream may have grown while its snapshot was taken.
      if ((await connection.info(name)).state.last_seq > end) saved.end = end;
      saved.acknowledged = acknowledged.get(name);
    }
    await this.#assertUncompacted();
    const newest = await connection.own();
    for (const { config } of this.#only("later", newest)) {
      const taken = await this.#take(config.name, newest);
      // A snapshot may have neither value of a key that is overwritten while it is taken.
      if (overwrites(config)) await this.#tail(taken);
    }
    const saved = [...this.#taken.values()].map((one) => one.saved);
    return { streams: saved, instant: { at: cut.at, missedIn } };
  }

  /** Tries instants until it has every message that was stored between its last reads and one of them. */
  async #findInstant() {
    const found = await this.#connection.own();
    await this.#catchUp(found);
    await using feeds = new LiveFeeds(
      this.#connection,
      found.map(({ config }) => config),
    );
    for (let tries = 1; ; tries++) {
      feeds.clear();
      const tried = await this.#tryInstant(feeds);
      if (tried.missedIn.length === 0) return tried;
      const extended = this.#only("extended", tried.streams);
      if (tries === TRIES) {
        // Without this read, a key whose value was missed could have no value at all.
        for (const { config } of extended.filter((one) => tried.missedIn.includes(one.config.name)))
          await this.#tail(await this.#take(config.name, tried.streams));
        return tried;
      }
      for (const { config, state } of extended) {
        const isBusy = state.last_seq !== this.#taken.get(config.name)?.saved.state.last_seq;
        const replaces = config.allow_rollup_hdrs || !config.discard_new_per_subject;
        if (tried.missedIn.includes(config.name) || (isBusy && replaces)) await feeds.open(config);
      }
    }
  }

  async #tryInstant(feeds: LiveFeeds) {
    const connection = this.#connection;
    const before = await connection.own();
    await this.#catchUp(before);
    const acknowledged = new Map<string, SavedStream["acknowledged"]>();
    const topics = before.filter(({ config }) => kindOf(connection.mesh, config.name) === "topics");
    await mapConcurrently(topics, AT_ONCE, async ({ config, state }) => {
      const consumers =
        state.consumer_count > 0 ? await connection.durableConsumers(config.name) : [];
      acknowledged.set(
        config.name,
        consumers.map(({ name, ack_floor }) => [name, ack_floor.stream_seq]),
      );
    });
    const cut = await Cut.now(connection, before);
    const streams = await connection.own();
    const missedIn: string[] = [];
    const tails = [];
    for (const one of [...this.#only("extended", streams), ...this.#only("trimmed", streams)]) {
      const { config, state } = one;
      const taken = this.#taken.get(config.name);
      if (!cut.covers(one)) missedIn.push(config.name);
      else if (taken) {
        const messages = await cut.messagesAfter(config, taken.last, state.last_seq, feeds);
        if (messages) tails.push({ taken, messages });
        else missedIn.push(config.name);
      }
    }
    return { cut, missedIn, streams, tails, acknowledged };
  }

  /** Copies the streams that remove messages, up to the ends that `found` lists. */
  async #catchUp(found: readonly StreamInfo[]): Promise<void> {
    for (const { config, state } of this.#only("extended", found)) {
      const taken = await this.#take(config.name, found);
      if (state.last_seq > taken.last) await this.#tail(taken, state.last_seq);
    }
  }

  #only(copy: Copy, found: readonly StreamInfo[]): StreamInfo[] {
    const { mesh } = this.#connection;
    const wanted = found.filter(
      (one) => isLasting(mesh, one) && copyOf(mesh, one.config.name) === copy,
    );
    return inOrder(mesh, wanted);
  }

  /** Takes a stream's snapshot, unless it is taken already. */
  async #take(stream: string, among: readonly StreamInfo[]): Promise<Taken> {
    const connection = this.#connection;
    if (this.#taken.has(stream)) return this.#taken.get(stream)!;
    this.#meter.next(stream, among.filter((one) => isLasting(connection.mesh, one)).length);
    const whole = await this.#snapshot(stream).catch(ignoring(isGivenUp));
    const saved = whole ?? (await this.#snapshotBesideConsumers(stream));
    const taken = { saved, last: saved.state.last_seq };
    this.#taken.set(stream, taken);
    return taken;
  }

  async #snapshot(stream: string, options?: { no_consumers: boolean }): Promise<SavedStream> {
    await this.#connection.info(stream); // wait for a leader, without which the snapshot request gets no answer
    let described!: Pick<SavedStream, "config" | "state">;
    const snapshot = await this.#folder.add(stream, "snapshot", async (write) => {
      described = await takeSnapshot(this.#connection, stream, this.#counted(write), options);
    });
    return { ...described, snapshot, tails: [] };
  }

  /** Saves the durable consumers in the manifest, and so does without the cursors of a dead broker. */
  async #snapshotBesideConsumers(stream: string): Promise<SavedStream> {
    const durable = await this.#connection.durableConsumers(stream);
    const consumers = durable.map(({ config, ack_floor }) => ({
      config,
      floor: ack_floor.stream_seq,
    }));
    return { ...(await this.#snapshot(stream, { no_consumers: true })), consumers };
  }

  async #tail(taken: Taken, upTo?: number): Promise<void> {
    const connection = this.#connection;
    const { config, tails } = taken.saved;
    const fill = async (write: Write): Promise<void> => {
      taken.last = await readTail(connection, config, taken.last, this.#counted(write), upTo);
    };
    if (await connection.message(config.name, { seq: taken.last + 1, next_by_subj: ">" }))
      tails.push(await this.#folder.add(config.name, "tail", fill));
    taken.last = Math.max(taken.last, upTo ?? 0);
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
