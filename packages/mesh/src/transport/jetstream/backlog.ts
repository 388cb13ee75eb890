import { isMeshError } from "@plexus/core";

/** Asks the leader of a stream for the sequence of the next message that a reader has to take. Undefined: there is none. */
export type NextMessage = () => Promise<number | undefined>;

const AGAIN_MS = 1_000; // the awaited message may be deleted before a replica delivers it

/**
 * Tells when a reader has taken all that its stream held when it began. A consumer counts what is pending on one replica, which may be
 * seconds behind and even empty. So "nothing is pending" counts only if the leader agrees.
 */
export class Backlog {
  readonly #onTaken: () => void;
  readonly #next: NextMessage;
  #replicated = false;
  /** The stream's last sequence when the reader began. */
  #end = Infinity;
  #timer: NodeJS.Timeout | undefined;
  #asking = false;
  /** The reader has moved since the leader was asked. */
  #moved = false;
  #closed = false;

  constructor(onTaken: () => void, next: NextMessage) {
    this.#onTaken = onTaken;
    this.#next = next;
  }

  /** The reader begins, or begins again: then the stream may have less. */
  begin(stream: { readonly last: number; readonly replicated: boolean }): void {
    this.#end = Math.min(this.#end, stream.last);
    this.#replicated = stream.replicated;
  }

  /** The reader is about to take a message. */
  approaches(sequence: number): void {
    if (sequence > this.#end) this.#finish();
  }

  /** The reader has taken all up to `sequence`, and its consumer has `pending` more. */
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
    // A user who may only consume has to take the replica's word.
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
