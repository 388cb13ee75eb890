import {
  MeshError,
  decodeRecorded,
  encodePayload,
  lasting,
  MAX_PART_BYTES,
  type StoredRecord,
} from "@plexus/core";
import type { ThreadEvent } from "../model/event.ts";
import type { RunState } from "../model/run.ts";
import type { RecordedGraph } from "../model/recorded-graph.ts";

const VERSION = 1;
const LAST = 0;
const MORE = 1;

/** An event as it is recorded. */
export interface Recorded<Event = ThreadEvent> {
  /** The position of the event's last record. A large event spans several records. */
  readonly position: number;
  /** The time of recording, in ms since the epoch, by the clock of the recording process. */
  readonly at: number;
  readonly event: Event;
}

/**
 * Encodes an event as records of bounded size. Throws `UNENCODABLE`, naming the path, for a value that cannot be stored.
 * @param maxBytes the maximum size of a record
 */
export function encodeEvent(
  event: ThreadEvent,
  at: number,
  maxBytes: number = MAX_PART_BYTES,
): Uint8Array[] {
  return recordsOf(encodePayload([VERSION, at, event]), maxBytes);
}

function recordsOf(bytes: Uint8Array, maxBytes: number): Uint8Array[] {
  const records: Uint8Array[] = [];
  const room = maxBytes - 1;
  for (let from = 0; from < bytes.length; from += room) {
    const part = bytes.subarray(from, from + room);
    const record = new Uint8Array(part.length + 1);
    record[0] = from + room < bytes.length ? MORE : LAST;
    record.set(part, 1);
    records.push(record);
  }
  return records;
}

/** Encodes an event and returns it decoded again, so that this process acts on the same data as a later owner would. */
export function recordEvent<E>(
  event: E,
  at: number,
  maxBytes: number = MAX_PART_BYTES,
): { readonly event: E; readonly at: number; readonly records: Uint8Array[] } {
  const bytes = encodePayload([VERSION, at, event]);
  const records = recordsOf(bytes, maxBytes);
  const whole = records.length === 1 ? records[0]!.subarray(1) : lasting(bytes);
  return { event: decodeEvent([whole])[2] as E, at, records };
}

/** Decodes the events in the records, in order. Throws `BAD_MESSAGE` for a format that this version cannot read. */
export function* decodeEvents<Event = ThreadEvent>(
  records: Iterable<StoredRecord>,
): Generator<Recorded<Event>> {
  let parts: Uint8Array[] = [];
  for (const { position, bytes } of records) {
    parts.push(bytes.subarray(1));
    if (bytes[0] !== LAST) continue;
    const [version, at, event] = decodeEvent(parts);
    parts = [];
    if (version !== VERSION) throw unreadable(version);
    yield { position, at, event: event as Event };
  }
}

function decodeEvent(parts: readonly Uint8Array[]): [number, number, unknown] {
  const whole = parts.length === 1 ? parts[0]! : Buffer.concat(parts);
  return decodeRecorded(whole) as [number, number, unknown];
}

/** The contents of a thread's snapshot. */
export interface Snapshot {
  readonly at: number;
  readonly graph: RecordedGraph;
  readonly run: RunState;
}

/**
 * Encodes a state as the parts of a snapshot. Throws `UNENCODABLE`.
 * @param maxBytes the maximum size of a part
 */
export function encodeSnapshot(
  { at, graph, run }: Snapshot,
  maxBytes: number = MAX_PART_BYTES,
): Uint8Array[] {
  return encodeParts([at, graph, run], maxBytes);
}

/** Encodes values as the parts of a snapshot. Throws `UNENCODABLE`. */
export function encodeParts(values: readonly unknown[], maxBytes: number): Uint8Array[] {
  const bytes = lasting(encodePayload([VERSION, ...values]));
  const parts: Uint8Array[] = [];
  for (let from = 0; from < bytes.length; from += maxBytes) {
    parts.push(bytes.subarray(from, from + maxBytes));
  }
  return parts;
}

/** Decodes the parts of a snapshot. Throws `BAD_MESSAGE` for a format that this version cannot read. */
export function decodeSnapshot(parts: readonly Uint8Array[]): Snapshot {
  const [at, graph, run] = decodeParts(parts) as [number, RecordedGraph, RunState];
  return { at, graph, run };
}

/** The reverse of {@link encodeParts}. Throws `BAD_MESSAGE`. */
export function decodeParts(parts: readonly Uint8Array[]): unknown[] {
  const [version, ...values] = decodeRecorded(Buffer.concat(parts)) as unknown[];
  if (version !== VERSION) throw unreadable(version);
  return values;
}

function unreadable(version: unknown): MeshError {
  return new MeshError("BAD_MESSAGE", `A checkpoint of format ${String(version)} cannot be read.`);
}
