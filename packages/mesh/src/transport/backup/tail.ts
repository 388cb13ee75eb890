import { RetentionPolicy, type ConsumerInfo, type StreamConfig } from "@nats-io/jetstream";
import type { MsgHdrs } from "@nats-io/transport-node";
import { MeshError, isMeshError, raceSignal } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { ignoring } from "../../base/expected-errors.ts";
import type { Delivery } from "../pulling/delivery.ts";
import { PullRequests } from "../pulling/pull-requests.ts";
import { ReplicaReads } from "../jetstream/replica-reads.ts";
import { direct } from "../jetstream/stored-message.ts";
import { cursorName } from "../stores/cursor-store.ts";
import type { TailMessage, Write } from "./folder.ts";
import { SILENCE_MS, stoppedSending, type BackupConnection } from "./backup-connection.ts";

interface Batch {
  readonly messages: TailMessage[];
  /** True if the answering replica had no further message at that instant. */
  readonly atEnd: boolean;
}

const BATCH = 2_000;
const BATCH_BYTES = 16 * 1_024 * 1_024;
const PATIENCE_MS = 60_000;
/** How long a replica may be silent before a direct get is sent again, perhaps to another. */
const REPLICA_MS = 3_000;
const INACTIVE_NS = 30e9;
const END_OF_BATCH = 204;
const NO_MORE = new Set([404, 408]);

/** Writes the messages that {@link tailBatches} reads, and resolves with the last sequence. */
export async function readTail(
  backup: BackupConnection,
  config: StreamConfig,
  after: number,
  write: Write,
  upTo?: number,
): Promise<number> {
  let last = after;
  for await (const messages of tailBatches(backup, config, after, upTo)) {
    await writeLines(messages, write);
    last = messages.at(-1)!.sequence;
  }
  return last;
}

export async function writeLines(messages: readonly TailMessage[], write: Write): Promise<void> {
  await write(Buffer.concat(messages.map((one) => Buffer.from(`${JSON.stringify(one)}\n`))));
}

/**
 * Reads a stream's messages after a sequence, until it has passed `upTo`, or until an instant at which the stream had no more. Without
 * `upTo`, a message that was replaced is therefore read in at least one version.
 */
export async function* tailBatches(
  backup: BackupConnection,
  config: StreamConfig,
  after: number,
  upTo = Infinity,
): AsyncGenerator<TailMessage[], void> {
  const { name } = config;
  const read = config.retention === RetentionPolicy.Workqueue ? directly : byConsumer;
  for (let last = after, movedMs = nowMs(); nowMs() - movedMs < PATIENCE_MS;) {
    const next = last < upTo && (await backup.message(name, { seq: last + 1, next_by_subj: ">" }));
    if (!next || next.seq > upTo) return;
    const { last_seq: known } = (await backup.info(name)).state;
    const batch = await read(backup, name, last + 1).catch(ignoring(isSilence));
    if (!batch?.messages.length) continue;
    const { messages, atEnd } = batch;
    yield messages;
    [last, movedMs] = [messages.at(-1)!.sequence, nowMs()];
    // A busy stream's leader always has more, so accept a replica's end if it has reached the leader's earlier last sequence.
    if (atEnd && last >= known) return;
  }
  throw new MeshError("TIMEOUT", `The newest messages of ${name} cannot be read.`);
}

function isSilence(error: unknown): boolean {
  return isMeshError(error, "TIMEOUT");
}

export function headerOf({ headers }: TailMessage, name: string): string | undefined {
  return headers.find(([other]) => other === name)?.[1][0];
}

/** Reads a batch with direct gets, because a work queue allows no second consumer. */
async function directly(backup: BackupConnection, stream: string, seq: number): Promise<Batch> {
  const { connection, api } = backup.link;
  const request = JSON.stringify({ seq, next_by_subj: ">", batch: BATCH, max_bytes: BATCH_BYTES });
  const ask = (reply: string) =>
    connection.publish(`${api}.DIRECT.GET.${stream}`, request, { reply });
  const messages: TailMessage[] = [];
  let bytes = 0;
  for await (const one of backup.answers(`the tail of ${stream}`, ask, REPLICA_MS)) {
    const { headers } = one;
    if (!headers || headers.code !== 0) {
      const whole = headers?.code === END_OF_BATCH;
      return { messages, atEnd: whole && messages.length < BATCH && bytes < BATCH_BYTES / 2 };
    }
    if (Number(headers.last("Nats-Last-Sequence")) !== (messages.at(-1)?.sequence ?? 0)) break;
    bytes += one.data.length;
    messages.push(lineOf(one.data, headers, direct(one.data, headers)));
  }
  return { messages, atEnd: false };
}

/** Reads a batch with a temporary consumer, because buckets do not allow direct gets. */
async function byConsumer(
  backup: BackupConnection,
  stream: string,
  opt_start_seq: number,
): Promise<Batch> {
  const name = await addCursor(backup, stream, opt_start_seq);
  const messages: TailMessage[] = [];
  const atEnd = Promise.withResolvers<boolean>();
  const what = `the tail of ${stream}`;
  const silence = setTimeout(() => atEnd.reject(stoppedSending(what)), SILENCE_MS);
  const address = { stream, consumer: name, filter: ">" };
  const pull: PullRequests = new PullRequests(backup.link, backup.newInbox(), address, {
    take: (delivery) => {
      silence.refresh();
      if (delivery.consumerSequence !== messages.length + 1) return atEnd.resolve(false);
      // A backup connection has no guard that unseals messages, so these are the NATS client's own headers.
      messages.push(lineOf(delivery.data, delivery.headers as MsgHdrs | undefined, delivery));
      if (pull.asked === 0) atEnd.resolve(false);
    },
    ended: (status) => atEnd.resolve(NO_MORE.has(status)),
    failed: (why) => {
      if (!why.includes("MaxRequest")) return atEnd.resolve(false);
      atEnd.reject(new MeshError("LIMIT_EXCEEDED", `The tail of ${stream} is refused: ${why}.`));
    },
    refused: atEnd.reject,
  });
  try {
    const maxBytes = Math.max(BATCH_BYTES, 2 * backup.link.maxPayload);
    pull.ask(BATCH, `"max_bytes":${maxBytes},"no_wait":true`);
    return { messages, atEnd: await raceSignal(atEnd.promise, backup.signal) };
  } finally {
    clearTimeout(silence);
    pull.end();
    await backup.streams.deleteConsumer(stream, name);
  }
}

/**
 * Creates a consumer without replicas, and resolves with its name. A cluster places such consumers
 * also on a broker whose death it has not noticed, so an unanswered request is followed by another.
 */
async function addCursor(backup: BackupConnection, stream: string, opt_start_seq: number) {
  const asked: string[] = [];
  const add = () => {
    const config = {
      name: cursorName(),
      deliver_policy: "by_start_sequence",
      opt_start_seq,
      ack_policy: "none",
      mem_storage: true,
      num_replicas: 1,
      inactive_threshold: INACTIVE_NS,
    };
    asked.push(config.name);
    return backup.api<ConsumerInfo>(`CONSUMER.CREATE.${stream}`, { stream_name: stream, config });
  };
  const { name } = await new ReplicaReads().read(add);
  // A dead broker does not confirm the deletion, so do not wait for it.
  for (const other of asked) if (other !== name) void backup.streams.deleteConsumer(stream, other);
  return name;
}

export function lineOf(
  data: Uint8Array,
  headers: MsgHdrs | undefined,
  { subject, sequence, storedAt }: Pick<Delivery, "subject" | "sequence" | "storedAt">,
): TailMessage {
  return {
    subject,
    sequence,
    storedAt,
    headers: [...(headers ?? [])],
    data: Buffer.from(data).toString("base64"),
  };
}
