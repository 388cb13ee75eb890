import { MeshError, STREAM_FULL, isMeshError, oneAtATime, overloaded, sleep } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { isUndecided } from "../jetstream/error.ts";
import { headerBytes, type Expectation, type JetStream } from "../jetstream/jetstream.ts";

const FRESH_MS = 1_000;
const LEAVING_MS = 100; // time for a task that has just ended to be acknowledged and leave the queue
/** Each process may use 1/WRITERS of a queue's free space between checks, so that this many can write at once without an overflow. */
const WRITERS = 64;
const OVERHEAD = 512; // bytes per message for the subject, the conditions and the broker's own data
const RACES = 5; // how often a conditional write may lose to another writer before its caller gets `OVERLOADED`

/** A message for the queue. */
export interface Queued {
  readonly subject: string;
  readonly data: Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
  /** The condition that no message exists on these subjects. */
  readonly expect?: Expectation & { readonly subject: string };
}

/** A queue's thresholds in bytes: the largest message, and the fill levels up to which it accepts a new task and a retry. */
export interface Watermarks {
  readonly largest: number;
  readonly task: number;
  readonly attempt: number;
}

/** Computes the thresholds. They leave room because a task briefly exists twice when a retry is stored, and when that becomes due. */
export function watermarksOf(limit: number, maxPayload: number): Watermarks {
  if (limit <= 0) return { largest: Infinity, task: Infinity, attempt: Infinity };
  const largest = Math.min(maxPayload + OVERHEAD, Math.floor(limit / 4));
  return {
    largest,
    task: Math.min(limit * 0.8, limit - 2 * largest),
    attempt: Math.min(limit * 0.9, limit - largest),
  };
}

/** The queue's fill level at the last check, and the bytes that this process has added since. */
interface FillLevel {
  readonly limit: number;
  readonly marks: Watermarks;
  readonly bytes: number;
  readonly last: number;
  added: number;
}

type Kind = "task" | "attempt";

/**
 * Keeps a size-limited queue from overflowing. Retries need a stream with message schedules, which cannot refuse messages when full: it
 * drops the oldest task instead. So each writer checks the fill level, and uses only a small share of the free space before it checks
 * again. A message larger than that share is stored only if nothing else was stored since the check.
 */
export class QueueCapacity {
  readonly #js: JetStream;
  readonly #stream: string;
  readonly #maxPayload: number;
  readonly #writes = new Set<Promise<unknown>>();
  readonly #inTurn = oneAtATime();
  #look: { readonly beganMs: number; readonly sight: Promise<FillLevel> } | undefined;

  constructor(js: JetStream, stream: string, maxPayload: number) {
    this.#js = js;
    this.#stream = stream;
    this.#maxPayload = maxPayload;
  }

  /** Stores a task as `JetStream.publish` does. Throws `LIMIT_EXCEEDED` if there is no room. */
  async addTask(message: Queued): Promise<void> {
    const full = await this.#add(message, "task");
    if (full === undefined) return;
    if (await this.#isThere(message)) throw new MeshError("CONFLICT", "The task is queued.");
    throw this.#refusal(full, sizeOf(message));
  }

  /** Stores the next attempt of a queued task. Returns false if there is no room. */
  async addAttempt(message: Queued): Promise<boolean> {
    return (await this.#add(message, "attempt")) === undefined;
  }

  /** Throws `LIMIT_EXCEEDED` if a task of this size would be refused now. @param added the bytes of the rest of its batch */
  async assertCapacity(bytes: number, added = 0): Promise<void> {
    const sight = { ...(await this.#see()), added };
    if (!fits(sight, bytes + OVERHEAD, "task")) throw this.#refusal(sight, bytes + OVERHEAD);
  }

  /** The bytes that one batch of events' tasks may take now. They fill only half of the queue, so that their handlers can submit tasks. */
  async spareBytes(): Promise<number> {
    const { marks, bytes } = await this.#see();
    return (marks.task / 2 - bytes) / 8;
  }

  /** Resolves with undefined once the message is stored, or with the check that showed that there is no room. */
  async #add(message: Queued, kind: Kind): Promise<FillLevel | undefined> {
    const askedMs = nowMs();
    const { full, write } = await this.#inTurn(() => this.#begin(message, kind, askedMs));
    await write;
    return full;
  }

  async #begin(
    message: Queued,
    kind: Kind,
    askedMs: number,
  ): Promise<{ full?: FillLevel; write?: Promise<unknown> }> {
    const needed = sizeOf(message);
    for (let lost = 0; lost < RACES;) {
      const { beganMs, sight: seeing } = this.#look ?? (await this.#lookAgain());
      // All writers that asked before a check of the queue's fill level share its result, so that they do not wait for one check each.
      const isLater = beganMs >= askedMs;
      const sight = await (isLater ? seeing : seeing.catch(() => undefined));
      if (sight && (isLater || nowMs() - beganMs < FRESH_MS)) {
        const hasCapacity = fits(sight, needed, kind);
        if (!hasCapacity && beganMs >= askedMs + LEAVING_MS) return { full: sight };
        if (!hasCapacity && isLater) await sleep(Math.max(0, askedMs + LEAVING_MS - nowMs()));
        if (hasCapacity && isWithinShare(sight, needed) && nowMs() - beganMs < FRESH_MS) {
          sight.added += needed;
          return { write: this.#write(message) };
        }
        if (hasCapacity && sight.added === 0) {
          this.#look = undefined;
          if (await this.#writeBehind(sight.last, message)) return {};
          lost++;
        }
      }
      this.#look = undefined;
    }
    const text = `Stream ${this.#stream} has little room, and other processes were faster. Raise its max_bytes.`;
    throw overloaded(text);
  }

  #write({ subject, data, ...options }: Queued): Promise<unknown> {
    const write = this.#js.publish(subject, data, options);
    const settled = (): void => void this.#writes.delete(write);
    this.#writes.add(write);
    write.then(settled, settled);
    return write;
  }

  /** Stores a message only if the stream's last sequence is `last`. Returns false if another message was stored first. */
  async #writeBehind(last: number, message: Queued): Promise<boolean> {
    const headers = { ...message.headers, "Nats-Expected-Last-Sequence": String(last) };
    try {
      await this.#write({ ...message, headers });
      return true;
    } catch (error) {
      if (isUndecided(error)) return false;
      // CONFLICT means either that the task already exists or that another message was stored first, so check which.
      if (!isMeshError(error, "CONFLICT") || (await this.#isThere(message))) throw error;
      return false;
    }
  }

  async #isThere({ expect }: Queued): Promise<boolean> {
    return (
      expect !== undefined && (await this.#js.last(this.#stream, expect.subject)) !== undefined
    );
  }

  async #lookAgain(): Promise<{ beganMs: number; sight: Promise<FillLevel> }> {
    await Promise.allSettled(this.#writes); // wait for our own writes, or the broker might not count them
    return (this.#look = { beganMs: nowMs(), sight: this.#see() });
  }

  /**
   * Rejects with a retryable error if the broker reports no stream. A busy cluster also does that
   * for a stream that has just been created, so the answer does not mean that there is no limit.
   */
  async #see(): Promise<FillLevel> {
    const { config, state } = await this.#js.info(this.#stream);
    const limit = config.max_bytes;
    const marks = watermarksOf(limit, this.#maxPayload);
    return { limit, marks, bytes: state.bytes, last: state.last_seq, added: 0 };
  }

  #refusal({ limit, marks }: FillLevel, needed: number): MeshError {
    const neverFits = needed > marks.largest;
    const text = neverFits
      ? `A task may fill a quarter of stream ${this.#stream}, which holds ${limit} bytes; this one takes ${needed}. Send a reference, or raise its max_bytes.`
      : `Stream ${this.#stream} is full: it holds ${limit} bytes, of which new tasks may fill ${Math.floor(marks.task)}. Host more instances, or raise its max_bytes.`;
    return new MeshError("LIMIT_EXCEEDED", text, neverFits ? {} : { details: STREAM_FULL });
  }
}

function sizeOf({ data, headers }: Queued): number {
  return data.length + headerBytes(headers) + OVERHEAD;
}

function fits({ marks, bytes, added }: FillLevel, needed: number, kind: Kind): boolean {
  return needed <= marks.largest && bytes + added + needed <= marks[kind];
}

function isWithinShare({ marks, bytes, added }: FillLevel, needed: number): boolean {
  return added + needed <= (marks.attempt - bytes) / WRITERS;
}
