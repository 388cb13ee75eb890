import { isMeshError, onAbort, sleep } from "@plexus/core";
import type { Bucket } from "../base/fleet.ts";
import { levelAt, perMinute, waitMs, type Rate } from "./token-bucket.ts";
import { fullForMs, tokensIn, windowAfter, withTokens, type TokenWindow } from "./token-window.ts";

/** The fleet's record of a deployment's rate limits: the permits that remained when the record was written. */
interface Levels {
  readonly requests: number;
  readonly tokens: number;
  /** Bounds a batch, which may overdraw the bucket of tokens. Releases before 0.7.0 drop it. */
  readonly window?: TokenWindow;
}

interface View {
  readonly levels: Levels;
  readonly revision: number;
  /** When this process saw the record. That is never before the write, so the refill since then is never overestimated. */
  readonly atMs: number;
}

/** A call that waits for a permit. */
interface Waiter {
  readonly call: object;
  readonly tokens: number;
  readonly untilMs: number;
  /** Set once the call has had its turn, and only the estimates of other calls have kept it back. */
  awaitsRefunds?: true;
  readonly resolve: (taken: boolean) => void;
  readonly reject: (error: unknown) => void;
}

const UNLIMITED: Rate = { perMinute: Infinity, burst: Infinity };
/** Waiting calls are served in batches worth this much refill time, because each write loses a little refill: see {@link View}. */
const BATCH_MS = 100;
const RECHECK_MS = 250; // a call that ends may give back tokens before the refill is due
const NOTHING_SAID_MS = 50;

/**
 * A provider's limit of requests and tokens a minute, kept by all processes of a fleet together: one record holds the permits, and
 * processes take them by compare-and-set. A process that dies with a permit has wasted it.
 */
export class RateLimit {
  readonly #bucket: Bucket;
  readonly #key: string;
  readonly #requests: Rate;
  readonly #tokens: Rate;
  readonly #batch: number;
  #view: View | undefined;
  #stop: (() => void) | undefined;
  #queue: Waiter[] = [];
  #pumping = false;
  /** Estimated minus actual tokens of finished calls, which the next write applies. */
  #correction = 0;
  /** The same for each slot of the window. */
  readonly #refunds = new Map<number, number>();
  /** The slot in which each running call has started, and its tokens there. */
  readonly #slots = new WeakMap<object, { slot: number; tokens: number }>();

  constructor(bucket: Bucket, key: string, limits: { rpm?: number; tpm?: number }) {
    this.#bucket = bucket;
    this.#key = key;
    this.#requests = limits.rpm ? perMinute(limits.rpm) : UNLIMITED;
    this.#tokens = limits.tpm ? perMinute(limits.tpm) : UNLIMITED;
    const inBatch = ((limits.rpm || Infinity) * BATCH_MS) / 60_000;
    this.#batch = Math.max(1, Math.min(this.#requests.burst, inBatch));
  }

  async open(): Promise<void> {
    this.#stop = await this.#bucket.watch(({ value, revision }) => {
      if (value === undefined) this.#view = undefined;
      else this.#see(value as Levels, revision);
    }, this.#key);
  }

  /** The remaining fraction of the emptier of the two token buckets. */
  get headroom(): number {
    if (this.#queue.length > 0) return 0;
    const { requests, tokens } = this.#levels(performance.now());
    return Math.min(part(requests, this.#requests), part(tokens, this.#tokens));
  }

  /**
   * Takes a permit for a call of `tokens` tokens, waiting if necessary. Resolves with false if none will be free within `patienceMs`.
   * Rejects with the signal's reason, or if the broker is unreachable.
   * @param call an object that identifies the call for {@link correct}
   */
  async take(
    call: object,
    tokens: number,
    patienceMs: number,
    signal: AbortSignal,
  ): Promise<boolean> {
    if (patienceMs === 0 && this.#queue.length > 0) return false;
    signal.throwIfAborted();
    const untilMs = performance.now() + patienceMs;
    const { promise, resolve, reject } = Promise.withResolvers<boolean>();
    const waiter = { call, tokens, untilMs, resolve, reject };
    const abort = (): void => {
      this.#queue = this.#queue.filter((one) => one !== waiter);
      reject(signal.reason as Error);
    };
    const stop = onAbort(signal, abort);
    this.#queue.push(waiter);
    if (!this.#pumping) void this.#pump();
    return promise.finally(stop);
  }

  /** Corrects the estimate that was passed to {@link take} with the call's actual token count. */
  correct(call: object, estimated: number, actual: number): void {
    if (this.#tokens === UNLIMITED) return;
    this.#correction += estimated - actual;
    const taken = this.#slots.get(call);
    this.#slots.delete(call);
    if (taken) this.#refund(taken.slot, taken.tokens - actual);
  }

  #refund(slot: number, tokens: number): void {
    const sum = (this.#refunds.get(slot) ?? 0) + tokens;
    if (sum === 0) this.#refunds.delete(slot);
    else this.#refunds.set(slot, sum);
  }

  close(): void {
    this.#stop?.();
  }

  /** Serves the waiting calls in order until the queue is empty. */
  async #pump(): Promise<void> {
    this.#pumping = true;
    try {
      while (this.#queue.length > 0) {
        const now = performance.now();
        const levels = this.#levels(now);
        const fullMs = fullForMs(levels.window, this.#tokens.perMinute);
        this.#dismiss(levels, fullMs, now);
        const batch = this.#queue.slice(0, Math.floor(this.#batch));
        const wait = Math.max(fullMs, this.#waitMs(levels, batch.length, tokensOf(batch)));
        // Serve the batch if its permits are available, or else sleep until they are.
        if (batch.length > 0 && wait === 0)
          await this.#serve(this.#fitting(batch, levels.window), levels, now);
        else if (batch.length > 0) await sleep(Math.ceil(Math.min(wait, RECHECK_MS)));
      }
    } catch (error) {
      for (const { reject } of this.#queue.splice(0)) reject(error);
    } finally {
      this.#pumping = false;
    }
  }

  /** Cuts a batch after the call that fills the minute. */
  #fitting(batch: Waiter[], window: TokenWindow): Waiter[] {
    let left = this.#tokens.perMinute - tokensIn(window);
    const last = batch.findIndex(({ tokens }) => (left -= tokens) <= 0);
    if (last < 0) return batch;
    for (const waiter of batch.slice(last + 1)) waiter.awaitsRefunds = true;
    return batch.slice(0, last + 1);
  }

  /** Turns away the waiting calls that would time out before their turn. */
  #dismiss(levels: Levels, fullMs: number, nowMs: number): void {
    const ahead: Waiter[] = [];
    let tokens = 0;
    for (const waiter of this.#queue) {
      const refillMs = this.#waitMs(levels, ahead.length + 1, tokens + waiter.tokens);
      // Refunds cannot be predicted, so a call that they may admit waits for all of its time.
      const nextLookMs = Math.min(RECHECK_MS, Math.max(fullMs, refillMs));
      const wait = waiter.awaitsRefunds ? nextLookMs : Math.max(nextLookMs, refillMs);
      if (wait > 0 && nowMs + wait > waiter.untilMs) waiter.resolve(false);
      else {
        ahead.push(waiter);
        tokens += waiter.tokens;
      }
    }
    this.#queue = ahead;
  }

  #waitMs(levels: Levels, requests: number, tokens: number): number {
    return Math.max(
      waitMs(this.#requests, levels.requests, requests),
      waitMs(this.#tokens, levels.tokens, tokens),
    );
  }

  async #serve(batch: readonly Waiter[], levels: Required<Levels>, nowMs: number): Promise<void> {
    const [correction, refunds] = [this.#correction, [...this.#refunds]];
    const tokens = tokensOf(batch);
    const revision = this.#view?.revision ?? 0;
    const window = this.#tokens === UNLIMITED ? [] : withTokens(levels.window, tokens, revision);
    const [slot = revision] = window.at(-1) ?? [];
    const left = {
      requests: levels.requests - batch.length,
      tokens: levels.tokens - tokens,
      window,
    };
    try {
      const written = await this.#bucket.put(this.#key, left, { revision });
      this.#correction -= correction;
      for (const [id, refund] of refunds) this.#refund(id, -refund);
      for (const one of batch) this.#slots.set(one.call, { slot, tokens: one.tokens });
      this.#see(left, written, nowMs);
      this.#queue = this.#queue.filter((one) => !batch.includes(one));
      for (const { resolve } of batch) resolve(true);
    } catch (error) {
      if (!isMeshError(error, "CONFLICT")) throw error;
      if (this.#view?.revision === revision) await this.#look(revision);
    }
  }

  /** Rereads the record after a write conflict, when the watch has not yet delivered the other process's write. */
  async #look(revision: number): Promise<void> {
    const found = await this.#bucket.get(this.#key);
    if (found) this.#see(found.value as Levels, found.revision);
    else if (this.#view?.revision === revision) this.#view = undefined; // the broker has lost its in-memory bucket
    if (this.#view?.revision === revision) await sleep(NOTHING_SAID_MS);
  }

  #see(levels: Levels, revision: number, atMs = performance.now()): void {
    if (revision > (this.#view?.revision ?? 0)) this.#view = { levels, revision, atMs };
  }

  #levels(nowMs: number): Required<Levels> {
    const view = this.#view;
    if (view === undefined)
      return { requests: this.#requests.burst, tokens: this.#tokens.burst, window: [] };
    const { levels, atMs } = view;
    const tokens = levels.tokens + this.#correction;
    return {
      requests: levelAt(this.#requests, { level: levels.requests, atMs }, nowMs),
      tokens: levelAt(this.#tokens, { level: tokens, atMs }, nowMs),
      window: windowAfter(levels.window ?? [], Math.max(0, nowMs - atMs), this.#refunds),
    };
  }
}

function tokensOf(waiters: readonly Waiter[]): number {
  return waiters.reduce((sum, waiter) => sum + waiter.tokens, 0);
}

function part(level: number, { burst }: Rate): number {
  return burst === Infinity ? 1 : Math.max(0, level / burst);
}
