import type { Written } from "../jetstream/stored-message.ts";

const MAX_BYTES = 2 * 1024 * 1024;

/**
 * Keeps this process's latest writes to a stream for readers that would otherwise fetch them again. Consecutive sequences prove that no
 * other process has written in between.
 */
export class OwnWrites {
  readonly #tails = new Map<string, { after: number; bytes: number; messages: Written[] }>();
  #last = 0;

  /** Notes a write that the broker has confirmed. */
  note(entity: string, subject: string, sequence: number, data: Uint8Array): void {
    if (sequence !== this.#last + 1 && this.#tails.size > 0) this.#tails.clear();
    this.#last = sequence;
    const tail = this.#tails.get(entity);
    if (tail === undefined) return;
    tail.bytes += data.length;
    if (tail.bytes > MAX_BYTES) this.drop(entity);
    else tail.messages.push({ subject, sequence, data });
  }

  /** Returns all messages of an entity after a sequence, as far as they are known, and keeps the following ones for the next call. */
  take(entity: string, after: number): { messages: Written[]; upTo: number } {
    const tail = this.#tails.get(entity);
    this.#tails.set(entity, { after: this.#last, bytes: 0, messages: [] });
    if (tail === undefined || tail.after > after) return { messages: [], upTo: after };
    const messages = tail.messages.filter(({ sequence }) => sequence > after);
    return { messages, upTo: Math.max(after, this.#last) };
  }

  drop(entity: string): void {
    this.#tails.delete(entity);
  }
}
