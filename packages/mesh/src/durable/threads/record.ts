import {
  MAX_PART_BYTES,
  MeshError,
  decodePayload,
  encodePayload,
  escapeKey,
  type RepeatCause,
  type StoredRecord,
  type ThreadState,
} from "@plexus/core";
import { ENCRYPTION_BYTES } from "../../base/personal-key.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { FENCE } from "../../data/partitions/record.ts";
import type { Executor } from "../../data/partitions/local-work.ts";

/** One message of a thread's records. A large write spans several messages, and counts only once its last message is stored. */
export interface ThreadMessage {
  readonly thread: string;
  /** The position of the last record before this write. */
  readonly base: number;
  /** The index of this message, from 0, among the messages that one large write is split into. */
  readonly index: number;
  /** In a write's last message, the position of the write's last record. In its other messages, 0. */
  readonly end: number;
  readonly state: ThreadState;
  readonly records: readonly Uint8Array[];
  /** The sequence of the thread's previous message, or 0 for the first message. Undefined if the writer did not record it. */
  readonly previous?: number | undefined;
  /** If true, `records[0]` is the encrypted list of records, and `records[1]` may be the encrypted overview. */
  readonly encrypted?: boolean;
  /** Describes the thread in lists. Present only in the last message of an unencrypted write. */
  readonly overview?: string | undefined;
  /** The execution that continues the thread after this message. */
  readonly executor?: Executor | undefined;
  /** Set when a former owner writes no more to the thread: `left` if all its work is recorded, or else the reason why work was lost. */
  readonly closed?: RepeatCause | "left" | undefined;
}

const VERSION = 1;
const STATES = ["over", "waiting", "busy", "failed", "canceled"] as const;
/** The most record bytes in one message. Two records of the maximum size would exceed the broker's default message limit. */
const MAX_BYTES = 768 * 1024;
/** The bytes reserved in each message for the thread's name, the positions and the headers. */
const ENVELOPE_BYTES = 4 * 1024;
const MIN_PART_BYTES = 512;
/** The bytes of each record's length prefix. */
const LENGTH_BYTES = 5;

/** Returns the largest size of a record, or of a part of a snapshot or thread table, for the broker's message limit. */
export function maxPartBytes(maxPayload: number): number {
  return Math.min(MAX_PART_BYTES, roomIn(maxPayload) - LENGTH_BYTES);
}

/** Copies bytes into parts of at most {@link maxPartBytes}. */
export function partsOf(bytes: Uint8Array, maxPayload: number): Uint8Array[] {
  const [parts, most] = [[] as Uint8Array[], maxPartBytes(maxPayload)];
  for (let from = 0; from < bytes.length; from += most)
    parts.push(Buffer.from(bytes.subarray(from, from + most)));
  return parts;
}

function roomIn(maxPayload: number): number {
  return Math.max(MIN_PART_BYTES, maxPayload - ENVELOPE_BYTES);
}

/** Returns the subject suffix of a thread's records within its partition. */
export function recordsSuffix(thread: string): string {
  return escapeKey(thread);
}

/** Returns the subject suffix of a thread's snapshots. */
export function snapshotsSuffix(thread: string): string {
  return `${escapeKey(thread)}.s`;
}

/** Returns the subject suffix on which a former owner stores records while it finishes a step after the partition has moved. */
export function handoverSuffix(thread: string): string {
  return `=o.g.${escapeKey(thread)}`;
}

/** Derives the subject of a thread's {@link handoverSuffix} from the subject of its records. */
export function handoverOf(records: string): string {
  return records.replace(/[^.]+$/, "=o.g.$&");
}

/** Whether a subject is that of a partition's fence, which a filter for the records of all threads matches too. */
export function isFence(subject: string): boolean {
  return subject.endsWith(`.${FENCE}`);
}

/** Whether a subject is that of a {@link handoverSuffix}. */
export function isHandover(subject: string): boolean {
  return /\.=o\.g\.[^.]+$/.test(subject);
}

/** Returns the subject suffix on which a process that has lost a thread offers the results of effects that it had started. */
export function offersSuffix(thread: string): string {
  return `=o.e.${escapeKey(thread)}`;
}

/** Returns the subject suffix of the empty index message that lists a thread under a group name. Without `thread`, matches them all. */
export function groupSuffix(group: string, thread?: string): string {
  return `=o.l.${escapeKey(group)}.${thread === undefined ? "*" : escapeKey(thread)}`;
}

/** Returns the {@link recordsSuffix} of the thread that a subject suffix belongs to, or undefined for the partition's own subjects. */
export function threadOfSuffix(place: string): string | undefined {
  const tokens = place.split(".");
  if (tokens[0] === "=o") return tokens.length > 2 ? tokens.at(-1) : undefined;
  return tokens[0] === FENCE ? undefined : tokens[0];
}

/** True if a thread in this state has ended its run, and is neither busy nor waiting. */
export function isFinal(state: ThreadState): state is "over" | "failed" | "canceled" {
  return state === "over" || state === "failed" || state === "canceled";
}

/** True if a thread's last message shows that its run has ended. */
export function hasEnded({ state, end }: ThreadMessage): boolean {
  return end > 0 && isFinal(state);
}

/** Whether a process was executing the thread when this last record was stored. */
export function wasExecuted(record: StoredMessage | undefined): boolean {
  const message = record && readThreadMessage(record);
  return message?.state === "busy" || message?.executor !== undefined;
}

/** Returns the executor to name in a thread's message, or undefined once the thread has ended or is waiting. */
export function executorOf(
  { state, end }: ThreadMessage,
  executor: Executor,
): Executor | undefined {
  return state === "busy" || end === 0 ? executor : undefined;
}

/** The subject suffix of a partition's thread table. No escaped thread name can equal it. */
export const TABLE = "=o.t";

/** The subject suffix of a partition's delayed commands. */
export const DELAYED = "=o.w";

/** Splits records into groups that each fit into one message of at most `maxPayload` bytes. */
export function groupRecords(records: readonly Uint8Array[], maxPayload: number): Uint8Array[][] {
  const most = Math.min(MAX_BYTES, roomIn(maxPayload));
  const groups: Uint8Array[][] = [[]];
  let bytes = 0;
  for (const record of records) {
    const size = record.length + LENGTH_BYTES;
    if (bytes > 0 && bytes + size > most) {
      groups.push([]);
      bytes = 0;
    }
    groups.at(-1)!.push(record);
    bytes += size;
  }
  return groups;
}

/** Whether a message with these records also has room for `overview`, the thread's description for lists. */
export function fitsBeside(
  records: readonly Uint8Array[],
  overview: string,
  maxPayload: number,
): boolean {
  const bytes = records.reduce((sum, { length }) => sum + length + LENGTH_BYTES, 0);
  return bytes + Buffer.byteLength(overview) + ENCRYPTION_BYTES <= roomIn(maxPayload);
}

export function encodeThreadMessage(message: ThreadMessage): Uint8Array {
  const { thread, base, index, end, state, records, previous } = message;
  const { encrypted = false, executor, closed, overview } = message;
  const value: unknown[] = [VERSION, thread, base, index, end, stateCode(state), records, previous];
  // Array index 8 holds `true` (encrypted) or the thread's overview, or `false` if only later items are set.
  if (encrypted || executor || overview) value.push(encrypted || (overview ?? false));
  if (executor) value.push(executor);
  if (closed) value.push(closed);
  return Buffer.from(encodePayload(value));
}

/** Decodes a message of a thread's records. Throws `BAD_MESSAGE`. */
export function readThreadMessage({
  data,
  subject,
}: Pick<StoredMessage, "data" | "subject">): ThreadMessage {
  const value = decodePayload(data);
  if (!Array.isArray(value) || value[0] !== VERSION || !Array.isArray(value[6])) {
    throw new MeshError("BAD_MESSAGE", `No record of a thread is stored on ${subject}.`);
  }
  const [, thread, base, index, end, code, records, previous] = value as [
    number,
    string,
    number,
    number,
    number,
    number,
    Uint8Array[],
    number | undefined,
  ];
  const state = STATES[code] ?? { until: code };
  const encrypted = value[8] === true;
  const executor = value[9] as ThreadMessage["executor"];
  const closed = value[10] as ThreadMessage["closed"];
  const overview = typeof value[8] === "string" ? value[8] : undefined;
  const write = { thread, base, index, end, state, records, previous };
  return { ...write, encrypted, overview, executor, closed };
}

/** Encodes a state as an index into `STATES`, or as a wake-up time, which is greater than any index. */
function stateCode(state: ThreadState): number {
  return typeof state === "string" ? STATES.indexOf(state) : state.until;
}

/** Yields the records of all complete writes in the messages, in order. */
export function* recordsOf(messages: Iterable<ThreadMessage>): Generator<StoredRecord> {
  let open: Uint8Array[] = [];
  for (const { base, index, end, records } of messages) {
    if (index === 0) open = [];
    open.push(...records);
    if (end === 0) continue;
    for (const [i, bytes] of open.entries()) yield { position: base + i + 1, bytes };
    open = [];
  }
}

/** Returns the position of a thread's last complete record, given the thread's last message. */
export function positionOf(last: ThreadMessage | undefined): number {
  if (last === undefined) return 0;
  return last.end === 0 ? last.base : last.end;
}
