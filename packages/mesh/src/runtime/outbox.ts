import {
  FrameWriter,
  MeshError,
  demandValueSize,
  isMeshError,
  overloaded,
  type EnvelopeFields,
} from "@plexus/core";
import { atTurnEnd, soon } from "../base/turn-end.ts";
import type { Link } from "../transport/connection/link.ts";
import { headerBytes, type Outgoing } from "../transport/jetstream/jetstream.ts";

// Batches of calls are small, so that both sides work in parallel. Events flow one way, and larger batches save the broker work.
const MAX_CALLS_IN_FRAME = 16;
const MAX_CALLS_IN_SEAL = 32; // the batch limit for signed calls; larger, because the calls in a batch share one signature
const MAX_EVENTS_IN_FRAME = 128;
const MAX_FRAME_BYTES = 64 * 1024;
const MAX_NUMBERED = 65_536; // the most subjects whose event numbers are tracked; beyond that, numbering restarts
const MAX_SPARE_WRITERS = 64;
const PING_AFTER_BYTES = 1024 * 1024; // start a flush early, so that senders rarely have to wait for its answer
const WAIT_AFTER_BYTES = 8 * 1024 * 1024;
const MAX_UNFLUSHED_BYTES = 64 * 1024 * 1024;
const SLOT_BYTES = 1_536; // the memory overhead of an unsent batch, not counting its envelopes
const MESSAGE_BYTES = 256; // memory overhead of a sent message until the broker has received it

/** The callbacks through which the outbox reports the outcome of sending each batch of envelopes. */
export interface OutboxEvents {
  /** Called when a batch of envelopes has been handed to the connection as one NATS message. */
  sent(subject: string, envelopes: number, bytes: Uint8Array): void;
  dropped(subject: string, envelopes: number, reply: string | undefined): void;
  /** Called when the NATS client throws on publishing a batch of envelopes. */
  refused(subject: string, error: unknown): void;
}

/** The error for a payload that exceeds the broker's message size. */
function doesNotFit(
  { name, payload }: Pick<EnvelopeFields, "name" | "payload">,
  maxPayload: number,
): MeshError {
  return new MeshError(
    "MESSAGE_TOO_LARGE",
    `${name}: a payload of ${payload.length} bytes does not fit the broker's limit of ${maxPayload}. Send a reference, or raise max_payload.`,
  );
}

/**
 * Rethrows an outbox error, unless the message is merely too large and can be offered in parts instead.
 * @param takesParts whether the receiver can pull parts, which a process without Plexus may not
 */
export function assertTransferable(
  refusal: unknown,
  { name, payload }: Pick<EnvelopeFields, "name" | "payload">,
  takesParts: boolean,
): void {
  if (!isMeshError(refusal, "MESSAGE_TOO_LARGE") || payload.length === 0) throw refusal;
  demandValueSize(`${name}: the payload`, payload.length);
  if (!takesParts) throw refusal;
}

/** The batch of envelopes that is being collected for one subject, to be sent as one NATS message. */
interface Slot {
  readonly subject: string;
  readonly writer: FrameWriter;
  reply: string | undefined;
}

/**
 * Batches all envelopes that one turn of the event loop sends to the same subject into one NATS message (a frame). A frame never waits to
 * fill up: it is sent when the turn ends. If the previous turn sent only one envelope, the outbox expects the same of this turn, and sends
 * its first envelope without waiting for the turn's end.
 */
export class Outbox {
  readonly #link: Link;
  readonly #mostCalls: number;
  readonly #events: OutboxEvents;
  /** The unsent batches of this event loop turn, by subject, in the order in which they were started. */
  #slots = new Map<string, Slot>();
  readonly #spare: FrameWriter[] = [];
  readonly #numbers = new Map<string, number>();
  #scheduled = false;
  /** The number of envelopes added in this turn. */
  #added = 0;
  /** True if the last turn that sent anything sent exactly one envelope. */
  #lonely = true;
  /** The bytes of the envelopes that were added in this event loop turn and are not sent yet. */
  #held = 0;
  /** Bytes that the broker has not confirmed. */
  #unflushed = 0;
  #flushing: Promise<void> | undefined;
  readonly #flush = (): void => this.flushTurn();
  readonly #endTurn = (): void => {
    this.#scheduled = false;
    this.#lonely = this.#added === 1;
    this.#added = 0;
    this.flushTurn();
  };

  constructor(link: Link, events: OutboxEvents) {
    this.#link = link;
    this.#mostCalls = link.guard ? MAX_CALLS_IN_SEAL : MAX_CALLS_IN_FRAME;
    this.#events = events;
  }

  /**
   * Adds an envelope to the subject's frame. Throws `MESSAGE_TOO_LARGE` before anything is sent.
   * @param reply creates the frame's reply subject; called for the frame's first envelope that expects an answer
   * @param numbered sets the envelope's `seq` to its number within this subject, from 1
   * @returns the reply subject of the frame that holds the envelope
   */
  add(
    subject: string,
    fields: EnvelopeFields,
    reply?: (subject: string) => string,
    numbered = false,
  ): string | undefined {
    const { maxPayload } = this.#link;
    if (fields.payload.length > maxPayload) throw doesNotFit(fields, maxPayload);
    const slot = this.#slots.get(subject) ?? this.#begin(subject);
    const { writer } = slot;
    const number = numbered ? (this.#numbers.get(subject) ?? 0) + 1 : 0;
    if (numbered) fields.seq = number;
    const length = writer.length;
    writer.write(fields);
    if (writer.length > maxPayload) {
      writer.truncate(length, writer.count - 1);
      if (writer.count > 0) {
        this.#send(slot);
        return this.add(subject, fields, reply, numbered);
      }
      throw doesNotFit(fields, maxPayload);
    }
    this.#added++;
    this.#held += writer.length - length;
    if (numbered) this.#numbers.set(subject, number);
    slot.reply ??= reply?.(subject); // the batch may have started with a control message that expects no answer
    const frameReply = slot.reply;
    const limit = numbered ? MAX_EVENTS_IN_FRAME : this.#mostCalls;
    if (writer.count >= limit || writer.length >= MAX_FRAME_BYTES) this.#send(slot);
    return frameReply;
  }

  /** Adds an envelope that is encoded already, and known to fit the broker's limit. */
  addEncoded(subject: string, envelope: Uint8Array): void {
    const slot = this.#slots.get(subject) ?? this.#begin(subject);
    const { writer } = slot;
    if (writer.count > 0 && writer.length + envelope.length > this.#link.maxPayload) {
      this.#send(slot);
    }
    writer.append(envelope);
    this.#held += envelope.length;
    if (writer.count >= this.#mostCalls || writer.length >= MAX_FRAME_BYTES) this.#send(slot);
  }

  /** Sends a message that is not a frame, at once. It counts toward the backpressure. Throws `MESSAGE_TOO_LARGE`. */
  sendAlone({ subject, data, headers }: Outgoing): void {
    const { maxPayload } = this.#link;
    const bytes = data.length + headerBytes(headers);
    if (bytes > maxPayload) throw doesNotFit({ name: subject, payload: data }, maxPayload);
    this.#link.publish(subject, data, undefined, headers);
    this.#unflushed += bytes + MESSAGE_BYTES;
  }

  /** Sends all batches of this event loop turn now, without waiting for the turn to end. */
  flushTurn(): void {
    const slots = this.#slots;
    if (slots.size === 0) return;
    this.#slots = new Map();
    this.#held -= SLOT_BYTES * slots.size;
    for (const slot of slots.values()) {
      if (slot.writer.count > 0) this.#send(slot);
      if (this.#spare.length < MAX_SPARE_WRITERS) this.#spare.push(slot.writer);
    }
    if (this.#numbers.size > MAX_NUMBERED) this.#numbers.clear();
  }

  /** Backpressure: returns a promise to await before sending more, or undefined if there is room. Throws `OVERLOADED` at the limit. */
  pressure(): Promise<void> | undefined {
    const outstanding = this.#held + this.#unflushed;
    if (outstanding < WAIT_AFTER_BYTES) return undefined;
    if (outstanding > MAX_UNFLUSHED_BYTES) {
      throw overloaded(
        `${outstanding} bytes wait for the broker. Await each publish, so that it can slow you down.`,
      );
    }
    this.flushTurn();
    return (this.#flushing ??= this.#confirm());
  }

  /** Flushes the connection, and then counts the bytes sent before the flush as confirmed. */
  async #confirm(): Promise<void> {
    const bytes = this.#unflushed;
    try {
      await this.#link.flush();
    } catch {
      // The connection broke. The messages in flight are lost, and are counted where they were dropped.
    }
    this.#unflushed = Math.max(0, this.#unflushed - bytes);
    this.#flushing = undefined;
  }

  #begin(subject: string): Slot {
    const slot: Slot = {
      subject,
      writer: this.#spare.pop() ?? new FrameWriter(),
      reply: undefined,
    };
    this.#slots.set(subject, slot);
    this.#held += SLOT_BYTES;
    if (!this.#scheduled) {
      this.#scheduled = true;
      atTurnEnd(this.#endTurn);
      if (this.#lonely) soon(this.#flush);
    }
    return slot;
  }

  #send(slot: Slot): void {
    const envelopes = slot.writer.count;
    const bytes = slot.writer.lend();
    this.#held -= bytes.length;
    const { reply } = slot;
    slot.reply = undefined;
    let sent: boolean;
    try {
      sent = this.#link.publish(slot.subject, bytes, reply);
    } catch (error) {
      this.#events.refused(slot.subject, error); // an exception at the end of a turn would crash the process
      return;
    }
    if (sent) {
      this.#unflushed += bytes.length + MESSAGE_BYTES;
      if (this.#unflushed >= PING_AFTER_BYTES) this.#flushing ??= this.#confirm();
      this.#events.sent(slot.subject, envelopes, bytes);
    } else this.#events.dropped(slot.subject, envelopes, reply);
  }
}
