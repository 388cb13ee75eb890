import { MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Streams } from "./streams.ts";
import { singleFlight } from "../../base/single-flight.ts";

const CHECK_MS = 1_000;
export const QUEUE_FULL = 0.9; // the rest is for further attempts at what is queued already
const SHARE = 0.1; // of the room that a process takes before it looks again: others submit, too
const LARGEST = 64 * 1024 * 1024; // message that any broker takes
const OVERHEAD = 512; // subject, headers, and what the broker adds

/**
 * Keeps a queue from running over. A stream that delivers later, as retries need it, cannot refuse what does not fit: it drops the
 * oldest, which here is a task. So the submitter looks how full it is.
 */
export class QueueRoom {
  readonly #streams: Streams;
  readonly #stream: string;
  readonly #limit: number;
  #room = 0;
  #seenMs = -Infinity;
  readonly #free = singleFlight(() => this.#look());

  /** @param limit bytes that the stream holds */
  constructor(streams: Streams, stream: string, limit: number) {
    this.#streams = streams;
    this.#stream = stream;
    this.#limit = limit;
  }

  /** Takes room for one message. Throws `LIMIT_EXCEEDED` if there is none. */
  async demand(bytes: number): Promise<void> {
    const needed = bytes + OVERHEAD;
    while (this.#room < needed || nowMs() - this.#seenMs > CHECK_MS) {
      // Again only if others of this process were faster.
      const free = await this.#free();
      if (free < needed) {
        throw new MeshError(
          "LIMIT_EXCEEDED",
          `Stream ${this.#stream} is full: it holds ${this.#limit} bytes. Host more instances, or raise its max_bytes.`,
        );
      }
    }
    this.#room -= needed;
  }

  async #look(): Promise<number> {
    const info = await this.#streams.info(this.#stream);
    const free = this.#limit * QUEUE_FULL - (info?.state.bytes ?? 0);
    this.#room = Math.min(free, Math.max(free * SHARE, LARGEST));
    this.#seenMs = nowMs();
    return free;
  }
}
