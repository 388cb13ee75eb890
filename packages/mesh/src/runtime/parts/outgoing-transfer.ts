import { KINDS, announce, type Envelope, type EnvelopeFields } from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import { newId, type Runtime } from "../runtime.ts";

/** The chunk size of large payloads, small enough that heartbeats never wait long behind a chunk. */
const PART_BYTES = 256 * 1024;

/** A payload that does not fit into a message. It is announced, and its receiver pulls it part by part. */
export class OutgoingTransfer {
  readonly transfer = newId();
  readonly #runtime: Runtime;
  readonly #subject: string;
  readonly #fields: EnvelopeFields;
  /** The byte range that was requested and has not been sent yet. */
  #next = 0;
  #until = 0;
  #sending = false;

  /** The payload must not change afterwards. */
  constructor(runtime: Runtime, subject: string, fields: EnvelopeFields) {
    this.#runtime = runtime;
    this.#subject = subject;
    this.#fields = fields;
  }

  /**
   * Tells the receiver that a large payload is ready to be fetched. Safe to repeat.
   * @returns the reply subject of the NATS message that carries the announcement
   */
  announce(
    fields = this.#fields,
    reply?: (subject: string) => string,
    command?: string,
  ): string | undefined {
    return this.#runtime.outbox.add(this.#subject, announce(fields, this.transfer, command), reply);
  }

  /** True if the receiver's request for more data starts at the payload's end, which means that it needs no more chunks. */
  endedBy({ seq }: Envelope): boolean {
    return seq >= this.#fields.payload.length;
  }

  /** Answers the receiver's request for a byte range of the large payload: `load` bytes from the offset `seq`. */
  serve({ recipient, seq: from, load: length }: Envelope): void {
    if (recipient !== this.transfer) return;
    if (from !== this.#until) this.#next = from; // a chunk was lost, or another receiver is starting over
    this.#until = Math.min(from + length, this.#fields.payload.length);
    if (!this.#sending) void this.#send();
  }

  async #send(): Promise<void> {
    const { outbox, link } = this.#runtime;
    const { id, sender, name, payload: whole } = this.#fields;
    const part = { kind: KINDS.part, id, sender, recipient: this.transfer, name };
    this.#sending = true;
    try {
      while (this.#next < this.#until && link.connected) {
        const crowded = outbox.pressure();
        if (crowded) {
          await crowded;
          continue;
        }
        const seq = this.#next;
        const size = Math.min(PART_BYTES, link.maxPayload >> 1);
        this.#next = Math.min(seq + size, this.#until);
        const payload = whole.subarray(seq, this.#next);
        outbox.add(this.#subject, { ...part, sentAt: nowUs(), seq, payload });
      }
    } catch {
      // The outbox is full. The receiver asks again.
    }
    this.#sending = false;
  }
}
