import {
  KINDS,
  MeshError,
  announced,
  readAnnouncement,
  type Announcement,
  type Envelope,
  type Room,
} from "@plexus/core";
import { controlFields } from "../control/control-message.ts";
import type { IncomingTransfers, Runtime, TransferReceiver } from "../runtime.ts";

/** A sender's silence is counted in ticks of this length, not in time: chunks that arrived while this process was paused are unread. */
export const TICK_MS = 1_000;
export const AGAIN_AFTER_TICKS = 2;
export const SILENT_TICKS = 30;
/** At most 8 × 2 MiB are in flight to a process: a quarter of what the broker buffers before it drops a slow connection. */
const AT_ONCE = 8;
const WINDOW_BYTES = 2 * 1024 * 1024;

interface IncomingTransfer extends Announcement {
  readonly head: Envelope;
  readonly receiver: TransferReceiver;
  /** The message being assembled. Undefined until the transfer starts. */
  whole: Envelope | undefined;
  received: number;
  asked: number;
  /** The number of one-second ticks since the last chunk of the large message arrived. */
  silent: number;
}

/** Pulls the large messages that are announced to this process, a few at a time and in the order of their arrival. */
export class TransferQueue implements IncomingTransfers {
  readonly #runtime: Runtime;
  readonly #transfers = new Map<string, IncomingTransfer>();
  #timer: NodeJS.Timeout | undefined;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  add(head: Envelope, receiver: TransferReceiver): void {
    const announcement = readAnnouncement(head);
    const known = this.#transfers.get(announcement.transfer);
    if (known) this.#end(known, undefined);
    const progress = { whole: undefined, received: 0, asked: 0, silent: 0 };
    this.#transfers.set(announcement.transfer, { ...announcement, head, receiver, ...progress });
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref();
    this.advance();
  }

  has(head: Envelope): boolean {
    return this.#transfers.has(readAnnouncement(head).transfer);
  }

  part(part: Envelope): void {
    const incoming = this.#transfers.get(part.recipient ?? "");
    if (incoming?.whole === undefined || part.seq !== incoming.received) return;
    const { head, whole, size } = incoming;
    const isOwn =
      part.id === head.id && part.sender === head.sender && part.principal === head.principal;
    if (!isOwn || part.payloadBytes === 0 || part.seq + part.payloadBytes > size) return;
    whole.payload.set(part.payload, part.seq);
    incoming.received += part.payloadBytes;
    incoming.asked = Math.max(incoming.asked, incoming.received);
    incoming.silent = 0;
    if (incoming.received < size) {
      if (incoming.asked - incoming.received <= WINDOW_BYTES / 2) this.#ask(incoming);
      return;
    }
    this.#end(incoming, whole);
    this.advance();
  }

  cancel(id: string): void {
    for (const incoming of this.#transfers.values()) {
      if (incoming.head.id === id && incoming.kind === KINDS.request)
        this.#end(incoming, undefined);
    }
    this.advance();
  }

  advance(): void {
    let busy = 0;
    for (const incoming of this.#transfers.values()) {
      if (incoming.receiver.wants() === "never") this.#end(incoming, undefined);
      else if (incoming.whole && incoming.silent < AGAIN_AFTER_TICKS) busy++;
    }
    for (const incoming of this.#transfers.values()) {
      if (busy >= AT_ONCE) return;
      if (incoming.whole || incoming.receiver.wants() !== "now") continue;
      incoming.whole = announced(incoming.head, incoming);
      busy++;
      this.#ask(incoming);
    }
  }

  #tick(): void {
    for (const incoming of this.#transfers.values()) {
      if (this.#runtime.link.closed) this.#end(incoming, undefined);
      else if (incoming.whole === undefined) this.#pull(incoming, 0, 0);
      else if (++incoming.silent > SILENT_TICKS) this.#end(incoming, undefined);
      else if (incoming.silent % AGAIN_AFTER_TICKS === 0) {
        incoming.asked = incoming.received;
        this.#ask(incoming);
      }
    }
    this.advance();
    if (this.#transfers.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #ask(incoming: IncomingTransfer): void {
    const from = incoming.asked;
    incoming.asked = Math.min(incoming.size, incoming.received + WINDOW_BYTES);
    if (incoming.asked > from) this.#pull(incoming, from, incoming.asked - from);
  }

  #end(incoming: IncomingTransfer, whole: Envelope | undefined): void {
    if (!this.#transfers.delete(incoming.transfer)) return;
    // Tell the sender that the transfer is over, except for a request, whose caller keeps the payload until the answer arrives.
    if (incoming.kind !== KINDS.request) this.#pull(incoming, incoming.size, 0);
    incoming.receiver.done(whole);
  }

  #pull({ head, receiver, transfer }: IncomingTransfer, from: number, length: number): void {
    const runtime = this.#runtime;
    if (!runtime.link.connected) return;
    const fields = controlFields(runtime, "pull", head.id, from);
    runtime.outbox.add(receiver.subject, { ...fields, recipient: transfer, load: length });
  }
}

/** Pulls an announced large request once it has room. Resolves with undefined if it does not arrive, or if `wanted` turns false. */
export function pullRequest(
  { transfers }: Runtime,
  head: Envelope,
  reply: string | undefined,
  room: Room,
  wanted: () => boolean,
): Promise<Envelope | undefined> {
  return new Promise((done) => {
    if (reply === undefined || readAnnouncement(head).kind !== KINDS.request) {
      throw new MeshError("BAD_MESSAGE", "Only requests with a reply subject can come in parts.");
    }
    const when = () => (room.pending ? "later" : "now");
    transfers.add(head, { subject: reply, wants: () => (wanted() ? when() : "never"), done });
    void room.pending?.then(() => transfers.advance());
  });
}
