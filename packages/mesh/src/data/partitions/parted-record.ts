import { MeshError, decodePayload, encodePayload } from "@plexus/core";
import type { PartitionLog } from "./partition-log.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import {
  nextBatch,
  nextMessage,
  type SubjectSource,
} from "../../transport/jetstream/subject-source.ts";

/** A value of any size, stored in parts on its own subject. The newest complete version is the valid one. */
export interface Parted<Meta> {
  /** The stream sequence of the last of the messages that hold the value. */
  readonly sequence: number;
  /** The stream sequence of the last message of the value's previous version, or 0 if there is no previous version. */
  readonly previous: number;
  readonly meta: Meta;
  readonly parts: readonly Uint8Array[];
}

interface Part {
  readonly sequence: number;
  readonly previous: number;
  /** The stream sequence of the first of the messages that hold the value. */
  readonly first: number;
  readonly index: number;
  readonly count: number;
  readonly meta: unknown;
  readonly bytes: Uint8Array;
}

const VERSION = 1;
const PAGE = 256;

/** Writes a large value as several messages. The value is valid once the last message is stored. Returns that message's sequence. */
export async function writeParts(
  log: PartitionLog,
  place: string,
  previous: number,
  meta: unknown,
  parts: readonly Uint8Array[],
): Promise<number> {
  let first = 0;
  let sequence = 0;
  for (const [index, bytes] of parts.entries()) {
    const part = encodePayload([VERSION, previous, first, index, parts.length, meta, bytes]);
    sequence = await log.write(place, Buffer.from(part));
    if (index === 0) first = sequence;
  }
  return sequence;
}

/** Reads the newest complete version whose metadata satisfies `wanted`, starting from the subject's last message. */
export async function readParts<Meta>(
  source: SubjectSource,
  last: StoredMessage | undefined,
  wanted: (meta: Meta) => boolean = () => true,
): Promise<Parted<Meta> | undefined> {
  let message = last;
  while (message !== undefined) {
    const part = readPart(message);
    const complete = part.index === part.count - 1;
    // Walk back through the versions, one at a time.
    if (complete && wanted(part.meta as Meta)) {
      const { sequence, previous } = part;
      return { sequence, previous, meta: part.meta as Meta, parts: await wholeOf(source, part) };
    }
    message = part.previous === 0 ? undefined : await nextMessage(source, part.previous);
    if (message?.sequence !== part.previous) break; // the earlier versions are deleted
  }
  return undefined;
}

/** Yields the bytes of each complete version that lies after the sequence `after` and ends by `upTo`, oldest first. */
export async function* readVersions(
  { js, stream, subject, ask }: SubjectSource,
  after: number,
  upTo: number,
): AsyncGenerator<Uint8Array> {
  let parts: Uint8Array[] = [];
  for (let read = after; read < upTo;) {
    const page = await ask(() => js.page(stream, subject, read + 1, PAGE));
    for (const { index, count, bytes, sequence } of page.map(readPart)) {
      if (index === 0) parts = [];
      if (parts.push(bytes) === count && sequence <= upTo) yield Buffer.concat(parts);
    }
    read = page.at(-1)?.sequence ?? upTo;
  }
}

/** For a value that is split over several messages, returns the sequence at which its newest complete version ends, or 0 if none does. */
export function lastComplete(last: StoredMessage | undefined): number {
  if (last === undefined) return 0;
  const { index, count, sequence, previous } = readPart(last);
  return index === count - 1 ? sequence : previous;
}

async function wholeOf(source: SubjectSource, last: Part): Promise<Uint8Array[]> {
  if (last.count === 1) return [last.bytes];
  const parts: Uint8Array[] = [];
  let from = last.first;
  while (parts.length < last.count - 1) {
    const left = last.count - 1 - parts.length;
    for (const message of await nextBatch(source, from, left, unreadable)) {
      const { index, bytes, sequence } = readPart(message);
      if (index !== parts.length) throw unreadable(source.subject);
      parts.push(bytes);
      from = sequence + 1;
    }
  }
  parts.push(last.bytes);
  return parts;
}

/** Throws `BAD_MESSAGE`. */
export function readPart({ data, sequence, subject }: StoredMessage): Part {
  const value = decodePayload(data);
  if (!Array.isArray(value) || value[0] !== VERSION || value.length < 7) throw unreadable(subject);
  const [, previous, first, index, count, meta, bytes] = value as [
    number,
    number,
    number,
    number,
    number,
    unknown,
    Uint8Array,
  ];
  return { sequence, previous, first, index, count, meta, bytes };
}

function unreadable(subject: string): MeshError {
  return new MeshError("BAD_MESSAGE", `What is stored on ${subject} cannot be read.`);
}
