import {
  ChunkSequence,
  CreditWindow,
  KINDS,
  MAX_TIMER_MS,
  MeshError,
  silence,
  toMs,
  validate,
  type Duration,
  type Envelope,
  type Kind,
  type Work,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { sendControl } from "../../runtime/control/control-message.ts";
import { Exchange } from "./exchange.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { isRenewal } from "../../runtime/chains/renewal.ts";
import { isBounded, timeoutMs, type CallOptions, type Route } from "./route.ts";
import { explain } from "../../base/schema-issues.ts";
import { STREAM_HEARTBEAT_MS } from "./stream-writer.ts";

/**
 * Options of a streaming call. `timeout` limits the whole stream. If neither the call nor the contract sets one, only `idleTimeout`
 * applies.
 */
export interface StreamOptions extends CallOptions {
  /**
   * How long the reader waits for each chunk. Default: 30 s, which is extended while the handler waits for a model. If a `timeout` is set,
   * the default is to wait until that timeout.
   */
  readonly idleTimeout?: Duration;
  /** How many chunks the writer may be ahead of the reader. Default 64. */
  readonly window?: number;
}

/** The chunks of a streaming call, in order, and its final answer. Breaking out of the loop cancels the handler. */
export interface MeshStream<Chunk, Result> extends AsyncIterableIterator<Chunk>, AsyncDisposable {
  /** Resolves with the handler's return value, or with the joined chunks if it returns nothing. You must also consume the chunks. */
  readonly result: Promise<Result>;
}

const DEFAULT_WINDOW = 64;
const SUSPECTED_AFTER_BEATS = 3;
/**
 * How many missed heartbeats end a stream: enough for a 5 s stall after two. A stream cannot change hosts, so giving up sooner only wastes
 * a busy host's work.
 */
const STALLED_AFTER_BEATS = 8;
/** A stream whose chunks stay unread for this long counts as abandoned, and is ended to free its host's slot. */
const FORGOTTEN_AFTER_MS = 15 * 60_000;

type Waiter = { resolve(item: IteratorResult<unknown>): void; reject(error: MeshError): void };

/** A request that is answered by chunks. */
export class StreamCall extends Exchange implements MeshStream<unknown, unknown> {
  readonly result: Promise<unknown>;
  protected readonly credit: number;
  readonly #sequence = new ChunkSequence();
  readonly #window: CreditWindow;
  readonly #buffer: unknown[] = [];
  readonly #resolveResult: (value: unknown) => void;
  readonly #rejectResult: (error: MeshError) => void;
  creditSubject: string | undefined;
  #waiter: Waiter | undefined;
  #end: { error: MeshError | undefined } | undefined;
  readonly #idleMs: number;
  readonly #idleByDefault: boolean;
  #lastSender: unknown;
  /** The number of heartbeat intervals since the last sign of life. */
  #missedBeats = 0;
  /** When the last chunk arrived, or the reader last took a buffered chunk. */
  #quietSinceMs = this.startedMs;
  #closedByReader = false;
  readonly #onArrived: ((value: unknown) => void) | undefined;

  /** @param onArrived gets each chunk and then the result, before a schema transforms it */
  constructor(
    work: Work,
    route: Route,
    input: unknown,
    options: StreamOptions,
    onArrived?: (value: unknown) => void,
  ) {
    const bounded = isBounded(route, options);
    // The host needs a deadline even for an unbounded stream, so use the longest that a timer supports.
    super(work, route, input, options, bounded ? timeoutMs(route, options) : MAX_TIMER_MS);
    this.#onArrived = onArrived;
    const { idleTimeout } = options;
    if (idleTimeout !== undefined) this.#idleMs = toMs(idleTimeout);
    else this.#idleMs = bounded ? Infinity : silence.ms;
    this.#idleByDefault = idleTimeout === undefined;
    const window = options.window ?? DEFAULT_WINDOW;
    if (!Number.isInteger(window) || window < 1) {
      throw new MeshError(
        "INVALID_CONTRACT",
        `window must be a whole number of 1 or more, not ${window}.`,
      );
    }
    this.credit = window;
    this.#window = new CreditWindow(window);
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    promise.catch(() => undefined); // reading only the chunks must not leave an unhandled rejection
    this.result = promise;
    this.#resolveResult = resolve;
    this.#rejectResult = reject;
    const watchdog = setInterval(() => this.#checkStall(), STREAM_HEARTBEAT_MS);
    watchdog.unref();
    this.onSettled(() => clearInterval(watchdog));
  }

  async next(): Promise<IteratorResult<unknown>> {
    if (this.#buffer.length > 0) {
      const value = this.#buffer.shift();
      this.#quietSinceMs = nowMs();
      this.#grant();
      if (this.request.large && this.#buffer.length === 0) this.route.runtime.transfers.advance();
      return { done: false, value };
    }
    if (this.#end) {
      const { error } = this.#end;
      this.#end = { error: undefined };
      if (error && !this.#closedByReader) throw error;
      return { done: true, value: undefined };
    }
    if (this.#waiter) {
      throw new MeshError(
        "INVALID_CONTRACT",
        "A stream has one reader: await next() before the next one.",
      );
    }
    return new Promise((resolve, reject) => {
      this.#waiter = { resolve, reject };
    });
  }

  async return(): Promise<IteratorResult<unknown>> {
    this.#closedByReader = true;
    this.#buffer.length = 0;
    this.cancel(new Error("the reader stopped"));
    return { done: true, value: undefined };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** A large chunk stays with the writer until the reader has consumed the earlier chunks. The result does not wait for the reader. */
  override arriving(kind: Kind): boolean {
    super.arriving(kind);
    this.#lastSender = this.peer;
    this.#missedBeats = 0;
    if (this.#buffer.length > 0) return kind !== KINDS.chunk;
    this.#quietSinceMs = nowMs();
    return true;
  }

  protected override get begun(): boolean {
    return this.#sequence.received > 0;
  }

  /** The idle deadline. While chunks are buffered the reader is the idle party, and the longer limit for abandoned streams applies. */
  protected override get silentUntilMs(): number {
    const reading = this.#buffer.length === 0;
    return (
      this.#quietSinceMs + (reading ? this.#idleMs : Math.max(this.#idleMs, FORGOTTEN_AFTER_MS))
    );
  }

  protected override timeoutError(waitedMs: number): MeshError {
    if (!this.begun && nowMs() < this.silentUntilMs) return super.timeoutError(waitedMs);
    const { agent, name, capability } = this.route;
    const chunks = `after ${this.#sequence.received} chunks`;
    const say = (text: string): MeshError => new MeshError("TIMEOUT", `${agent}.${name} ${text}`);
    if (nowMs() >= this.silentUntilMs) {
      return this.#buffer.length === 0
        ? say(`brought nothing for ${this.#idleMs} ms, ${chunks}. Set idleTimeout to wait longer.`)
        : say(
            `was left unread for too long, ${chunks}. Close streams that are not read to the end.`,
          );
    }
    if (this.request.hurried) {
      return say(
        `was cut after ${waitedMs} ms, ${chunks}: the handler that reads it has no more time. Give that call a longer timeout.`,
      );
    }
    const whose =
      capability.timeout === undefined ? "its timeout" : "its timeout, or the contract's,";
    return say(`was cut after ${waitedMs} ms, ${chunks}: ${whose} allows no more.`);
  }

  protected part(envelope: Envelope): void {
    this.#lastSender = this.peer;
    this.#missedBeats = 0;
    if (envelope.kind !== KINDS.chunk) {
      const waits = this.#idleByDefault && this.#buffer.length === 0;
      if (waits && isRenewal(envelope)) this.#quietSinceMs = nowMs();
      return;
    }
    switch (this.#sequence.accept(envelope.seq)) {
      case "duplicate":
        return;
      case "gap":
        this.abandon(
          this.#gap(`chunk ${this.#sequence.received} is missing, ${envelope.seq} came`),
        );
        return;
      case "next":
        this.#quietSinceMs = nowMs();
        this.#take(envelope);
    }
  }

  protected override complete(envelope: Envelope): unknown {
    if (envelope.seq !== this.#sequence.received) {
      throw this.#gap(`the last ${envelope.seq - this.#sequence.received} chunks are missing`);
    }
    this.#onArrived?.(envelope.value);
    return super.complete(envelope);
  }

  protected succeed(value: unknown): void {
    this.#resolveResult(value);
    this.#finishReading(undefined);
  }

  protected fail(error: MeshError): void {
    this.#rejectResult(error);
    this.#finishReading(error);
  }

  #take(envelope: Envelope): void {
    let value: unknown;
    try {
      this.#onArrived?.(envelope.value);
      value = checkChunk(this.route, envelope.value, envelope.seq);
    } catch (error) {
      this.abandon(error as MeshError);
      return;
    }
    const waiter = this.#waiter;
    if (waiter) {
      this.#waiter = undefined;
      waiter.resolve({ done: false, value });
      this.#grant();
    } else if (this.#buffer.length < this.credit) this.#buffer.push(value);
    else this.abandon(this.#gap("the writer ignores its credit"));
  }

  #grant(): void {
    const credit = this.#window.consumed();
    if (credit === 0 || this.peer === undefined) return;
    const { runtime } = this.route;
    this.creditSubject = runtime.subjects.control(this.peer.id);
    sendControl(runtime, this.peer.id, "credit", this.id, credit);
  }

  #finishReading(error: MeshError | undefined): void {
    const waiter = this.#waiter;
    this.#waiter = undefined;
    if (waiter === undefined) {
      this.#end = { error };
      return;
    }
    this.#end = { error: undefined };
    if (error && !this.#closedByReader) waiter.reject(error);
    else waiter.resolve({ done: true, value: undefined });
  }

  /** Detects a stalled host. It counts beats instead of time, because heartbeats that arrive while this process is paused are unread. */
  #checkStall(): void {
    if (this.peer !== this.#lastSender) {
      this.#lastSender = this.peer;
      this.#missedBeats = 0;
    } else if (this.peer !== undefined && ++this.#missedBeats > STALLED_AFTER_BEATS) {
      const { agent, name } = this.route;
      const silentMs = STALLED_AFTER_BEATS * STREAM_HEARTBEAT_MS;
      const text = `${agent}.${name}: neither chunk nor heartbeat for ${silentMs} ms, after ${this.#sequence.received} chunks.`;
      this.abandon(new MeshError("TIMEOUT", text));
    } else if (this.#missedBeats === SUSPECTED_AFTER_BEATS + 1) this.distrust();
  }

  #gap(why: string): MeshError {
    return new MeshError("STREAM_GAP", `${this.route.agent}.${this.route.name}: ${why}.`);
  }
}

/** Parses a chunk by the contract. Throws `INVALID_OUTPUT`. */
export function checkChunk({ agent, name, capability }: Route, value: unknown, at: number) {
  const parsed = validate(capability.stream!, value);
  if (parsed.success) return parsed.data;
  const text = `${agent}.${name}: chunk ${at} is outside the contract: ${explain(parsed.error)}`;
  throw new MeshError("INVALID_OUTPUT", text);
}

/**
 * Cancels a stream that still sends heartbeats although this process no longer reads it, for example because the cancel was lost with a
 * connection. Otherwise its handler would wait for credit until its deadline, which may be weeks away.
 */
export function endStray(runtime: Runtime, { id, sender, name }: Envelope): void {
  if (name === "pull") return; // a late request for more of a large input, after the call was canceled or answered
  for (const peer of runtime.directory.peers()) {
    if (peer.id.startsWith(`${sender}-`)) sendControl(runtime, peer.id, "cancel", id);
  }
}
