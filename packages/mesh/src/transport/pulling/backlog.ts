import { isMeshError } from "@plexus/core";

/** Asks the stream's leader for the sequence of a reader's next message. Resolves with undefined if there is none. */
export type NextMessage = () => Promise<number | undefined>;

const AGAIN_MS = 1_000; // the awaited message may be deleted before a replica delivers it

/**
 * Detects when a reader has received every message that its stream held at the start. A consumer counts pending messages on one replica,
 * which may be seconds behind or even empty. So "nothing is pending" counts only if the leader agrees.
 */
export class Backlog {
  readonly #onTaken: () => void;
  readonly #next: NextMessage;
  #replicated = false;
  /** The stream's last sequence when the reader began. */
  #end = Infinity;
  #timer: NodeJS.Timeout | undefined;
  #asking = false;
  /** True if the consumer has delivered more messages since the stream's leader was asked whether any remain. */
  #moved = false;
  #closed = false;

  constructor(onTaken: () => void, next: NextMessage) {
    this.#onTaken = onTaken;
    this.#next = next;
  }

  /** Called when the reader starts or restarts. After a restart, the stream may end earlier than before. */
  begin(stream: { readonly last: number; readonly replicated: boolean }): void {
    this.#end = Math.min(this.#end, stream.last);
    this.#replicated = stream.replicated;
  }

  /** Called just before the reader receives the message with this sequence. */
  approaches(sequence: number): void {
    if (sequence > this.#end) this.#finish();
  }

  /** Called when the reader has received everything up to `sequence`, and its consumer has `pending` more. */
  passed(sequence: number, pending: number): void {
    if (this.#closed) return;
    if (sequence >= this.#end) this.#finish();
    else if (pending === 0) void this.#confirm();
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
  }

  async #confirm(): Promise<void> {
    if (!this.#replicated) return this.#finish();
    this.#moved = this.#asking;
    if (this.#asking) return;
    clearTimeout(this.#timer);
    this.#asking = true;
    // A user who may only consume cannot ask the leader, and has to trust the replica.
    const taken = await this.#next().then(
      (next) => next === undefined || next > this.#end,
      (error: unknown) => isMeshError(error, "UNAUTHORIZED"),
    );
    this.#asking = false;
    if (taken) this.#finish();
    if (this.#closed) return;
    this.#timer = setTimeout(() => void this.#confirm(), this.#moved ? 0 : AGAIN_MS).unref();
  }

  #finish(): void {
    if (this.#closed) return;
    this.close();
    this.#onTaken();
  }
}
