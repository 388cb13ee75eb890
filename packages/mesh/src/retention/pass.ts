import { MeshError, canceledError, isMeshError } from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import { retryUntilDecided, unlessReconnected } from "../runtime/retry-until-decided.ts";
import { newId, type Runtime } from "../runtime/runtime.ts";
import type { Session } from "../session.ts";
import { JetStream } from "../transport/jetstream/jetstream.ts";
import type { StoredMessage } from "../transport/jetstream/stored-message.ts";
import { Streams } from "../transport/streams/streams.ts";
import type { PruneOptions } from "./policy.ts";

/** Counts the items and bytes deleted so far from one graph, assistant, journal or stream. */
export interface Tally {
  deleted: number;
  bytes: number;
  problem?: string;
}

/** The state of a stream at the moment when the prune reached it. */
export interface Aged {
  /** Messages stored at or before this time are old enough to delete. In ms since the epoch, by the broker's clock. */
  readonly cutoff: number;
  /** The average size of a message in the stream. */
  readonly bytes: number;
  readonly first: number;
  readonly last: number;
}

const PATIENCE_MS = 30_000;
/** A purge in a large stream may take the broker seconds. */
const TIMEOUT_MS = 20_000;
const BATCH = 256;

/** One prune pass over a mesh's stores. A pass saves no progress, so an interrupted pass is simply repeated. */
export class Pass implements Disposable {
  readonly session: Session;
  readonly runtime: Runtime;
  readonly js: JetStream;
  readonly streams: Streams;
  readonly dryRun: boolean;
  readonly once: boolean;
  readonly signal: AbortSignal;

  /** Throws `UNAUTHORIZED` if this process has a role other than admin. */
  constructor(session: Session, action: string, options: PruneOptions) {
    const { dryRun = false, once = false, signal } = options;
    this.session = session;
    this.runtime = session.requireNotClosing();
    const { link, subjects, client, audit, domains } = this.runtime;
    const role = link.refusals.role?.name;
    if (role !== undefined) {
      audit?.refuse({ action, target: "*" });
      const text = `Role ${role} may not delete what is stored: only an admin may.`;
      throw new MeshError("UNAUTHORIZED", text, { details: { role, add: [] } });
    }
    if (domains.split) throw domains.split;
    this.js = new JetStream(link, `${subjects.inbox(client)}.${newId()}`, undefined, TIMEOUT_MS);
    this.streams = new Streams(link);
    this.dryRun = dryRun;
    this.once = once;
    this.signal = signal ? AbortSignal.any([session.ended, signal]) : session.ended;
  }

  /** Throws `CANCELED` if the caller has aborted the prune or the session has closed. */
  throwIfCanceled(): void {
    if (!this.signal.aborted) return;
    const text = "Deleting was interrupted. Repeat it.";
    throw canceledError(text, { cause: this.signal.reason });
  }

  /** Retries a request until the broker answers. Ignores the abort signal, so that a multi-step deletion is not cut off halfway. */
  ask<T>(request: () => Promise<T>): Promise<T> {
    return retryUntilDecided(this.runtime, () => unlessReconnected(this.runtime, request()), {
      untilMs: nowMs() + PATIENCE_MS,
      closed: () => this.session.ended.aborted,
    });
  }

  /** Reads a stream's state and computes the cutoff for `ageMs`. Returns undefined if the stream does not exist. */
  async aged(stream: string, ageMs: number): Promise<Aged | undefined> {
    const info = await this.streams.info(stream);
    if (info === undefined) return undefined;
    const { bytes, messages, first_seq: first, last_seq: last } = info.state;
    const cutoff = Date.parse(info.ts!) - ageMs;
    return { cutoff, bytes: bytes / Math.max(1, messages), first, last };
  }

  /** Returns the sequence of the last message in a stream that is old enough to delete. */
  async lastOld(stream: string, { cutoff, last }: Aged): Promise<number> {
    const young = await this.ask(() => this.js.since(stream, ">", new Date(cutoff + 1)));
    return Math.min(last, (young?.sequence ?? Infinity) - 1);
  }

  /** Returns the number of messages on each matching subject. */
  async subjects(stream: string, matching: string): Promise<Map<string, number>> {
    this.throwIfCanceled();
    const info = await this.streams.info(stream, matching);
    return new Map(Object.entries(info?.state.subjects ?? {}));
  }

  /** Yields the messages on a subject, from sequence `first` to the last message that the stream's leader has. */
  async *messages(stream: string, subject: string, first = 1): AsyncGenerator<StoredMessage> {
    for (let next = first; ;) {
      const from = next;
      const page = await this.ask(() => this.js.page(stream, subject, from, BATCH));
      if (page.length === 0) return;
      yield* page;
      next = page.at(-1)!.sequence + 1;
    }
  }

  purge(stream: string, subject: string, upTo: number): Promise<number> {
    return this.ask(() => this.js.purge(stream, subject, upTo));
  }

  [Symbol.dispose](): void {
    this.js.close();
  }
}

/** True if the broker has refused a write for lack of room. */
export function isFull(error: unknown): boolean {
  return isMeshError(error, "LIMIT_EXCEEDED");
}

/** Splits a list into chunks of at most `size` items. */
export function* inPieces<T>(all: readonly T[], size: number): Generator<T[]> {
  for (let from = 0; from < all.length; from += size) yield all.slice(from, from + size);
}

/** How many deletions a prune runs at the same time. */
export const CONCURRENCY = 8;
