import { createReadStream } from "node:fs";
import type { StreamConfig, StreamInfo, StreamState } from "@nats-io/jetstream";
import { MeshError, isMeshError, withRestore } from "@plexus/core";
import { apiAnswer } from "../jetstream/error.ts";
import { UNCUT, isBeingPruned } from "../streams/audit-prune.ts";
import { withinAccountLimit } from "../streams/consumer-limit.ts";
import { REPLICAS, replicated } from "../streams/replicas.ts";
import { migrationOf } from "../stores/topic-limits.ts";
import { RESTORES, restoresIn } from "../jetstream/restore-mark.ts";
import { TOO_FEW_NODES } from "../streams/streams.ts";
import { hasFormerAge } from "../tasks/task-retention.ts";
import type { SavedStream, Write } from "./folder.ts";
import { feedsBackup } from "./live-feeds.ts";
import { kindOf } from "./order.ts";
import { WHILE_TRIMMED } from "./restored-log.ts";
import type { BackupConnection } from "./backup-connection.ts";

type Snapshot = Pick<SavedStream, "config" | "state" | "end">;

const CHUNK = 128 * 1_024;
const ENDED = 204;
const NO_FLOW = 408;
const FAILED = 500;
/** Timeout for the final answer: after the last chunk, the broker may still have to unpack the snapshot. */
const UNPACKING_MS = 30 * 60_000;

/** Downloads a snapshot of a stream from the broker, by default with its consumers. */
export async function takeSnapshot(
  connection: BackupConnection,
  stream: string,
  write: Write,
  { no_consumers = false } = {},
): Promise<Snapshot> {
  let taken!: Snapshot;
  const ask = async (deliver_subject: string): Promise<void> => {
    const chunk_size = Math.min(CHUNK, connection.link.maxPayload);
    const request = { deliver_subject, chunk_size, no_consumers };
    taken = await connection.api(`STREAM.SNAPSHOT.${stream}`, request);
  };
  let chunks = 0;
  for await (const chunk of connection.answers(`the snapshot of ${stream}`, ask)) {
    if (chunk.data.length === 0) {
      const { code = 0, description = "" } = chunk.headers ?? {};
      if (chunks > 0 && (code === 0 || code === ENDED)) break;
      const hint =
        code === NO_FLOW
          ? " The disk or the network is too slow, or this user may not publish on $JS.SNAPSHOT.>."
          : "";
      throw brokenOff(stream, `${description || "it is empty"}.${hint}`, code);
    }
    chunks++;
    // Every chunk but the last has a reply subject that ends with the chunk's number, which reveals a lost chunk.
    if (chunk.reply && !chunk.reply.endsWith(`.${chunks}`))
      throw brokenOff(stream, "a part was lost on its way.");
    await write(chunk.data);
    chunk.respond();
  }
  return { config: taken.config, state: taken.state };
}

function brokenOff(stream: string, why: string, status?: number): MeshError {
  const text = `The snapshot of ${stream} was broken off: ${why}`;
  return new MeshError("NOT_CONNECTED", text, { details: status });
}

/** True if the broker has given a snapshot up, as 2.15 does if one consumer does not answer. */
export function isGivenUp(error: unknown): boolean {
  return isMeshError(error) && error.details === FAILED;
}

/** Restores a stream from its snapshot, with a replica count that suits this broker. Resolves with the stream's state. */
export async function putSnapshot(
  connection: BackupConnection,
  saved: Snapshot,
  file: string,
  onSent: (bytes: number) => void,
): Promise<StreamState> {
  const { name } = saved.config;
  const subject = await begin(connection, saved);
  const highWaterMark = Math.min(CHUNK, connection.link.maxPayload);
  for await (const chunk of createReadStream(file, { highWaterMark }) as AsyncIterable<Buffer>) {
    const refusal = await connection.request(subject, chunk);
    if (refusal !== "") apiAnswer(`Restoring ${name}`, refusal);
    onSent(chunk.length);
  }
  const answer = await connection.request(subject, "", { timeout: UNPACKING_MS });
  const { state } = apiAnswer(`Restoring ${name}`, answer) as unknown as StreamInfo;
  if (state.last_seq >= saved.state.last_seq) return state;
  const text = `Stream ${name} ends at ${state.last_seq} after its restore, and at ${saved.state.last_seq} in the backup.`;
  throw new MeshError("BAD_MESSAGE", text);
}

/** Starts a stream's restore, and resolves with the subject to which the chunks must be sent. */
async function begin(
  connection: BackupConnection,
  { config, state, end }: Snapshot,
): Promise<string> {
  const { placement: _ofTheOldCluster, ...kept } = config;
  // Reset the audit trail's retention: in a snapshot taken during a prune, the consumer that protects newer records may be inconsistent.
  if (isBeingPruned(connection.mesh, config)) Object.assign(kept, UNCUT);
  if (feedsBackup(config)) delete kept.republish;
  if (end !== undefined) Object.assign(kept, WHILE_TRIMMED);
  const kind = kindOf(connection.mesh, config.name);
  // Clear the max age that earlier releases set, or the broker would delete old effects and dead letters at once.
  if (kind === "effects" || (kind === "dead" && hasFormerAge(config))) kept.max_age = 0;
  // The same holds for the unhandled events of a topic.
  if (kind === "topics") Object.assign(kept, migrationOf({ ...config, ...kept }));
  // Results get their age back once the restore has renewed those of queued tasks.
  if (kind === "results") kept.max_age = 0;
  // Record the restore in the metadata of streams in which readers keep positions.
  if (kind === "topics" || kind === "journal") {
    const lastAt = Date.parse(state.last_ts) || 0;
    const backup = { sequence: end ?? state.last_seq, lastAt };
    const restores = withRestore(restoresIn(config), backup, Date.now());
    kept.metadata = { ...kept.metadata, [RESTORES]: JSON.stringify(restores) };
  }
  const ask = (own: Partial<StreamConfig>) =>
    withinAccountLimit(async (limit) => {
      const request = { config: { ...kept, ...own, ...limit }, state };
      const name = `STREAM.RESTORE.${config.name}`;
      return (await connection.api<{ deliver_subject: string }>(name, request)).deliver_subject;
    });
  // Mark the replica count as chosen by Plexus, so that processes raise it once there are enough servers.
  const given = (replicas: number) => ask(replicated(replicas, kept.metadata));
  if (!connection.link.clustered) return given(1);
  const wishes = [
    ...(config.num_replicas > REPLICAS ? [() => ask({})] : []),
    () => given(REPLICAS),
  ];
  for (const wish of wishes) {
    try {
      return await wish();
    } catch (error) {
      if (!isMeshError(error) || !TOO_FEW_NODES.has(error.details as number)) throw error;
    }
  }
  return given(1);
}
