import { MeshError } from "../base/errors.ts";
import { encodePayload } from "./codec.ts";
import { KINDS, readFrame, type Envelope, type EnvelopeFields, type Kind } from "./envelope.ts";
import { FrameWriter } from "./frame-writer.ts";
import { proven } from "./sealed.ts";

/** The most bytes that one encoded value may have: 128 MiB. */
export const MAX_VALUE_BYTES = 128 * 1024 * 1024;

/** A request whose `load` field is at least this value says that its sender can fetch an answer in parts. */
export const TAKES_PARTS = 1;

const BIN32 = 0xc6;

/** The payload of a `large` envelope, which announces a message that is sent in parts. */
export interface Announcement {
  readonly kind: Kind;
  /** The size of the announced message's payload, in bytes. */
  readonly size: number;
  /** The transfer's id, used as the `recipient` of the parts and of the pulls that request them. */
  readonly transfer: string;
  /** The id of the announced command, if it has a ticket. */
  readonly command?: string;
}

/** Throws `MESSAGE_TOO_LARGE` for more than {@link MAX_VALUE_BYTES}. */
export function demandValueSize(what: string, bytes: number): void {
  if (bytes <= MAX_VALUE_BYTES) return;
  const text = `${what} has ${bytes} bytes, more than the ${MAX_VALUE_BYTES} (128 MiB) that a value may have. Split it, or store it elsewhere and send its address.`;
  throw new MeshError("MESSAGE_TOO_LARGE", text);
}

/** Builds the announcement that is sent instead of an envelope whose payload does not fit into one message. */
export function announce(
  fields: EnvelopeFields,
  transfer: string,
  command?: string,
): EnvelopeFields {
  const value = [fields.kind, fields.payload.length, transfer];
  const payload = Buffer.from(encodePayload(command ? [...value, command] : value));
  return { ...fields, kind: KINDS.large, payload };
}

/** Parses the payload of a `large` envelope. Throws `BAD_MESSAGE` or `MESSAGE_TOO_LARGE`. */
export function readAnnouncement({ value, name }: Envelope): Announcement {
  const [kind, size, transfer, command] = Array.isArray(value) ? (value as unknown[]) : [];
  const known = kind === KINDS.request || kind === KINDS.response || kind === KINDS.chunk;
  if (!known || !Number.isInteger(size) || (size as number) < 1 || typeof transfer !== "string") {
    throw new MeshError("BAD_MESSAGE", "A large message does not say [kind, size, transfer].");
  }
  demandValueSize(`A message for ${name}`, size as number);
  return { kind, size: size as number, transfer, ...(typeof command === "string" && { command }) };
}

/**
 * Allocates the envelope that `head` announces. Its payload is uninitialized, so fill it before anything reads it. Its sender counts as
 * verified if the sender of `head` does.
 */
export function announced(head: Envelope, { kind, size }: Announcement): Envelope {
  const { id, sender, recipient, name, sentAt, deadline, parents, trace, seq, load } = head;
  const { lineage, depth, origin, contentType } = head;
  const route = { id, sender, recipient, name, sentAt, deadline, parents, trace, seq, load };
  const writer = new FrameWriter();
  writer.write({ ...route, kind, payload: new Uint8Array(0), lineage, depth, origin, contentType });
  const empty = writer.lend();
  // An empty payload has a 3-byte header (bin 16). Replace it with the 5-byte header (bin 32) of the real payload.
  const at = only(empty).payload.byteOffset - empty.byteOffset - 3;
  const frame = Buffer.allocUnsafeSlow(empty.length + 2 + size);
  frame.set(empty.subarray(0, at));
  frame[at] = BIN32;
  frame.writeUInt32BE(size, at + 1);
  frame.set(empty.subarray(at + 3), at + 5 + size);
  if (head.principal !== undefined) proven.add(frame);
  return only(frame);
}

function only(frame: Uint8Array): Envelope {
  let found: Envelope | undefined;
  readFrame(frame, (envelope) => (found = envelope));
  return found!;
}
