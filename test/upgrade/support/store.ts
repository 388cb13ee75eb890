// Saves the streams of a mesh, and puts them on another broker so that nothing has expired. A store
// folder would not do, because the broker deletes each message that is older than its stream's age.
import type { StreamConfig, StreamState } from "@nats-io/jetstream";
import { isLasting } from "../../../packages/mesh/src/transport/backup/back-up.ts";
import {
  BackupConnection,
  type BrokerAccess,
} from "../../../packages/mesh/src/transport/backup/backup-connection.ts";
import { kindOf } from "../../../packages/mesh/src/transport/backup/order.ts";
import { takeSnapshot } from "../../../packages/mesh/src/transport/backup/snapshot.ts";
import { apiAnswer } from "../../../packages/mesh/src/transport/jetstream/error.ts";
import { Cursor, decompress, frame, varint } from "./s2.ts";

/** A message, a consumer or the stream's state, as a snapshot of nats-server 2.15 lists it. */
interface Entry {
  readonly name: string;
  /** How long before the saving it was stored, in ns. */
  readonly ageNs: number;
  readonly sequence: number;
  /** Both have one character for each byte. */
  readonly headers: string;
  readonly payload: string;
}

export interface Store {
  readonly savedAt: number;
  readonly streams: { config: StreamConfig; state: StreamState; entries: Entry[] }[];
}

const MAGIC = "NATSARC1";
const END = Buffer.alloc(5);
const CHUNK_BYTES = 128 * 1_024;
/** Longer than the leases of the killed processes. */
const PAUSE_MS = 60_000;
const NS_PER_MS = 1_000_000;
const KEEP = "plexus-keep";
const nsOf = (ms: number) => BigInt(ms) * BigInt(NS_PER_MS);

/** Saves what a restart of the broker would keep of a mesh. No process may write meanwhile. */
export async function saveStore(mesh: string, access: BrokerAccess): Promise<Store> {
  await using connection = await BackupConnection.open(mesh, access);
  const savedAt = Date.now();
  const streams: Store["streams"] = [];
  for (const stream of await connection.own()) {
    if (!isLasting(mesh, stream)) continue;
    const chunks: Uint8Array[] = [];
    const keep = async (chunk: Uint8Array) => void chunks.push(chunk);
    const { config, state } = await takeSnapshot(connection, stream.config.name, keep);
    const entries = entriesOf(decompress(Buffer.concat(chunks)), nsOf(savedAt));
    streams.push({ config, state, entries });
  }
  return { savedAt, streams };
}

/**
 * Creates the streams with their consumers, sequences and messages, as if they had been saved a
 * minute ago. Only topics and journals keep their times, from which the ids of work are derived.
 * @param movesEvents if true, all streams seem to be saved just now, and no topic's age is changed
 */
export async function loadStore(
  mesh: string,
  access: BrokerAccess,
  { savedAt, streams }: Store,
  movesEvents = false,
): Promise<void> {
  await using connection = await BackupConnection.open(mesh, access);
  for (const { config } of await connection.own()) await connection.streams.remove(config.name);
  const now = Date.now();
  for (const { config: saved, state, entries } of streams) {
    const keepsTimes = !movesEvents && ["topics", "journal"].includes(kindOf(mesh, saved.name));
    const config = keepsTimes ? withLongerAge(saved, now - savedAt) : saved;
    const savedNs = nsOf(keepsTimes ? savedAt : now - (movesEvents ? 0 : PAUSE_MS));
    const restore = `STREAM.RESTORE.${config.name}`;
    const begun = await connection.api<{ deliver_subject: string }>(restore, { config, state });
    const snapshot = new Cursor(frame(archiveOf(entries, savedNs)));
    while (!snapshot.isAtEnd)
      await connection.request(begun.deliver_subject, snapshot.bytes(CHUNK_BYTES));
    apiAnswer(restore, await connection.request(begun.deliver_subject, ""));
  }
}

/** Up to 0.9.0, a topic's `keep` is its stream's max age. Later releases store it in the metadata. */
function withLongerAge(config: StreamConfig, byMs: number): StreamConfig {
  const { metadata = {}, max_age } = config;
  if (KEEP in metadata)
    return { ...config, metadata: { ...metadata, [KEEP]: String(Number(metadata[KEEP]) + byMs) } };
  return { ...config, max_age: max_age && max_age + byMs * NS_PER_MS };
}

function entriesOf(archive: Buffer, savedNs: bigint): Entry[] {
  const input = new Cursor(archive.subarray(0, -END.length));
  const text = (length: bigint | number) => input.bytes(Number(length)).toString("latin1");
  if (text(MAGIC.length) !== MAGIC) throw new Error("nats-server has a new format of snapshots.");
  const entries: Entry[] = [];
  while (!input.isAtEnd) {
    const [name, time, sequence, headers, payload] = Array.from({ length: 5 }, () =>
      input.varint(),
    );
    entries.push({
      name: text(name!),
      ageNs: Number(savedNs - time! / 2n), // the time is a signed varint
      sequence: Number(sequence),
      headers: text(headers!),
      payload: text(payload!),
    });
  }
  return entries;
}

function archiveOf(entries: readonly Entry[], savedNs: bigint): Buffer {
  const parts = entries.flatMap(({ name, ageNs, sequence, headers, payload }) => {
    const time = 2n * (savedNs - BigInt(ageNs));
    const numbers = [name.length, time, sequence, headers.length, payload.length];
    return [
      Buffer.from(numbers.flatMap((one) => varint(BigInt(one)))),
      Buffer.from(name + headers + payload, "latin1"),
    ];
  });
  return Buffer.concat([Buffer.from(MAGIC), ...parts, END]);
}
