import type { Headers, RawMessage } from "../connection/link.ts";

export const ACK = Buffer.from("+ACK");
export const WORKING = Buffer.from("+WPI");

const BEFORE = "$JS.ACK.".length;
const DOT = 46;
const ZERO = 48;

/** A stored message as a consumer delivers it. */
export class Delivery {
  readonly data: Uint8Array;
  /** The subject to which acknowledgements are sent. */
  readonly ack: string;
  /** The name of the consumer that has delivered the message. */
  readonly consumer: string;
  /** How many times the message has been delivered, this time included. */
  readonly deliveries: number;
  /** The message's sequence in the stream. */
  readonly sequence: number;
  /** The delivery's sequence in the consumer. A gap means that a delivery was lost. */
  readonly consumerSequence: number;
  /** When the message was stored, in milliseconds since the epoch by the broker's clock. */
  readonly storedAt: number;
  /** The number of later messages that the consumer has not delivered yet. */
  readonly pending: number;
  readonly #message: RawMessage;

  /**
   * Reads `$JS.ACK.<stream>.<consumer>.<deliveries>.<sequence>.<consumer sequence>.<ns>.<pending>`, the reply subject. Servers with
   * the feature flag `js_ack_fc_v2` put `<domain>.<account>.` before the stream; a token at the end is reserved.
   */
  constructor(message: RawMessage) {
    const { data, reply: ack = "" } = message;
    let dots = 0;
    for (let i = BEFORE; i < ack.length; i++) if (ack.charCodeAt(i) === DOT) dots++;
    let at = BEFORE;
    for (let skip = dots > 6 ? 4 : 2; skip > 0; skip--) at = ack.indexOf(".", at) + 1;
    const sequence = ack.indexOf(".", at) + 1;
    const consumerSequence = ack.indexOf(".", sequence) + 1;
    const time = ack.indexOf(".", consumerSequence) + 1;
    const pending = ack.indexOf(".", time) + 1;
    const end = ack.indexOf(".", pending);
    this.data = data;
    this.ack = ack;
    this.consumer = ack.slice(ack.lastIndexOf(".", at - 2) + 1, at - 1);
    this.deliveries = numberIn(ack, at, sequence - 1);
    this.sequence = numberIn(ack, sequence, consumerSequence - 1);
    this.consumerSequence = numberIn(ack, consumerSequence, time - 1);
    this.storedAt = numberIn(ack, time, pending - 7); // drop the last six digits to turn nanoseconds into milliseconds
    this.pending = numberIn(ack, pending, end < 0 ? ack.length : end);
    this.#message = message;
  }

  get subject(): string {
    return this.#message.subject;
  }

  header(name: string, match?: "insensitive"): string | undefined {
    const message = this.#message;
    if (message.header && !match) return message.header(name) || undefined;
    return message.headers?.get(name, match) || undefined;
  }

  get headers(): Headers | undefined {
    return this.#message.headers;
  }
}

function numberIn(text: string, from: number, to: number): number {
  let value = 0;
  for (let at = from; at < to; at++) {
    const digit = text.charCodeAt(at) - ZERO;
    if (!(digit >= 0 && digit <= 9)) return Number.NaN;
    value = value * 10 + digit;
  }
  return value;
}
