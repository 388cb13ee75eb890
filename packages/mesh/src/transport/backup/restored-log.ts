import { DeliverPolicy, RetentionPolicy, type ConsumerInfo } from "@nats-io/jetstream";
import { MeshError, isMeshError, readFrame } from "@plexus/core";
import { ifReadable, ignoring } from "../../base/expected-errors.ts";
import { brokerTime } from "../jetstream/broker-time.ts";
import { restoresIn, withGap } from "../jetstream/restore-mark.ts";
import { AT_ONCE, type BackupConnection } from "./backup-connection.ts";
import type { Restored, TailMessage } from "./folder.ts";
import { headerOf, tailBatches } from "./tail.ts";

export const MESSAGE_ID = "Nats-Msg-Id";
/** The settings of a log until {@link trimLog} has run. The shortest window makes the broker forget the ids of the deleted messages. */
export const WHILE_TRIMMED = { deny_delete: false, duplicate_window: 100e6 };

const PLACEHOLDER_BYTES = 1_024; // an upper bound for a stored placeholder, without its id

const isRefused = (error: unknown): boolean =>
  isMeshError(error) && typeof error.details === "number";

/** Deletes what a topic or a journal stored between the backup's instant and its snapshot. */
export async function trimLog(connection: BackupConnection, log: Restored): Promise<void> {
  const { config, end, last } = log;
  if (end === undefined) return;
  const { name, deny_delete, duplicate_window } = config;
  const remove = (seq: number) =>
    connection.api(`STREAM.MSG.DELETE.${name}`, { seq, no_erase: true }).catch(ignoring(isRefused));
  for (let seq = end + 1; seq <= last; seq += AT_ONCE) {
    const length = Math.min(AT_ONCE, last - seq + 1);
    await Promise.all(Array.from({ length }, (_, index) => remove(seq + index)));
  }
  const left = await connection.message(name, { seq: end + 1, next_by_subj: ">" });
  if (left) throw new MeshError("CONFLICT", `Message ${left.seq} of ${name} cannot be deleted.`);
  // Readers take a missing last message that is older than its stream for a lost write, so give the stream's end a new time.
  await connection.skip(config, [[]]);
  await connection.streams.update(name, { deny_delete, duplicate_window });
}

/** Creates the durable consumers that a stream's snapshot lacks. */
export async function addConsumers(connection: BackupConnection, stream: Restored): Promise<void> {
  const { name, retention } = stream.config;
  const atInstant = stream.acknowledged && new Map(stream.acknowledged);
  for (const { config, floor } of stream.consumers ?? []) {
    const made = await connection.streams.addConsumer(name, config);
    if (!made) throw new MeshError("CONFLICT", `Consumer ${config.name} of ${name} exists.`);
    // A work queue has removed the finished messages, so its consumers need no position.
    if (retention === RetentionPolicy.Workqueue) continue;
    // A topic's `floor` is later than the backup's instant, and `reset` may make it the start.
    await reset(connection, made, atInstant ? (atInstant.get(made.name) ?? 0) : floor);
  }
}

/** Sets the named subscriptions of a topic back to the backup's instant. */
export async function resetConsumers(connection: BackupConnection, log: Restored): Promise<void> {
  const { acknowledged, end = Infinity } = log;
  if (acknowledged === undefined) return;
  const floors = new Map(acknowledged);
  for (const consumer of await connection.durableConsumers(log.config.name)) {
    const floor = floors.get(consumer.name) ?? 0;
    if (consumer.ack_floor.stream_seq > floor || consumer.delivered.stream_seq > end)
      await reset(connection, consumer, floor);
  }
}

async function reset(connection: BackupConnection, consumer: ConsumerInfo, floor: number) {
  const { stream_name: stream, name, config } = consumer;
  const seq = Math.max(floor + 1, config.opt_start_seq ?? 0);
  if (await connection.api(`CONSUMER.RESET.${stream}.${name}`, { seq }).catch(ignoring(isRefused)))
    return;
  // The broker refuses a reset for some kinds of start, and to a message before a start time.
  const { opt_start_time: time, ...rest } = config;
  const moved = { ...rest, deliver_policy: DeliverPolicy.StartSequence, opt_start_seq: seq };
  await connection.streams.deleteConsumer(stream, name);
  await connection.streams.addConsumer(stream, time === undefined ? moved : config);
}

/**
 * Makes a topic drop repeats of the events that were within its `dedupe` at the time of the backup. nats-server 2.15 restores no ids, but
 * it remembers the id of a message that is stored and purged.
 */
export async function rememberIds(connection: BackupConnection, { config }: Restored, at: string) {
  const { name, max_bytes, duplicate_window } = config;
  const start_time = brokerTime(Date.parse(at) - Math.ceil(duplicate_window / 1e6));
  const first = await connection.message(name, { start_time, next_by_subj: ">" });
  if (first === undefined) return;
  const { state } = await connection.info(name);
  let limit = max_bytes;
  for await (const batch of tailBatches(connection, config, first.seq - 1, state.last_seq)) {
    for (const left = [...new Set(batch.flatMap(chosenId))]; left.length > 0;) {
      const ids = left.splice(0, AT_ONCE);
      const needed = state.bytes + Buffer.byteLength(ids.join()) + ids.length * PLACEHOLDER_BYTES;
      // A full topic would refuse the placeholders.
      if (limit > 0 && needed > limit)
        await connection.streams.update(name, { max_bytes: (limit = needed) });
      await connection.skip(
        config,
        ids.map((id) => [[MESSAGE_ID, [id]]]),
      );
    }
  }
  if (limit !== max_bytes) await connection.streams.update(name, { max_bytes });
}

/** Records the sequences that the restore has used up, so that listeners count no events there. */
export async function recordGap(connection: BackupConnection, { config: { name } }: Restored) {
  const { config, state } = await connection.info(name);
  const first = restoresIn(config).at(-1)!.sequence + 1;
  if (first > state.last_seq) return;
  if (await connection.message(name, { seq: first, next_by_subj: ">" })) return;
  await connection.streams.update(name, { metadata: withGap(config, first, state.last_seq) });
}

/** An event's id, unless it is only the random id of its envelope, which no publisher repeats. */
function chosenId(event: TailMessage): string[] {
  const id = headerOf(event, MESSAGE_ID);
  let random: string | undefined;
  ifReadable(() => readFrame(Buffer.from(event.data, "base64"), (one) => void (random = one.id)));
  return id === undefined || id === random ? [] : [id];
}
