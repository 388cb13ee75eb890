import { isMeshError, onAbort, settledWithin, sleep } from "@plexus/core";
import type { Bucket } from "../base/fleet.ts";
import type { Usage } from "../base/model.ts";
import { RecentAnswers } from "./recent-answers.ts";
import { levelAt, perMinute, waitMs, type Rate } from "./token-bucket.ts";
import {
  NO_SHARE,
  fullForMs,
  hasRunningCalls,
  tokensIn,
  windowAfter,
  withCalls,
  type Share,
  type TokenWindow,
} from "./token-window.ts";

/** The fleet's record of a deployment's rate limits: the permits that remained when the record was written. */
interface Levels {
  readonly requests: number;
  readonly tokens: number;
  /** Bounds a batch, which may overdraw the bucket of tokens. */
  readonly window?: TokenWindow;
}

interface View {
  readonly levels: Levels;
  readonly revision: number;
  /** When this process saw the record. That is never before the write, so the refill since then is never overestimated. */
  readonly atMs: number;
}

/** The most tokens that a call is expected to use. */
export interface Estimate {
  readonly input: number;
  readonly output: number;
  /** Set if the call states no `maxTokens`. This agent's recent answers then lower `output`. */
  readonly agent?: string;
}

/** The tokens that a running call has reserved. */
interface Permit {
  readonly slot: number;
  readonly tokens: number;
  readonly agent: string | undefined;
}

/** A call that waits for a permit. */
interface Waiter {
  readonly call: object;
  readonly estimate: Estimate;
  readonly untilMs: number;
  readonly resolve: (taken: boolean) => void;
  readonly reject: (error: unknown) => void;
}

const UNLIMITED: Rate = { perMinute: Infinity, burst: Infinity };
/** Waiting calls are served in batches worth this much refill time, because each write loses a little refill: see {@link View}. */
const BATCH_MS = 100;
const RECHECK_MS = 250; // a call that ends may give back tokens before the refill is due
const REFUND_MS = 250; // a busy process writes sooner, and so needs no write for its refunds alone
const CLOSE_MS = 1_000;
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
  #pumping: Promise<void> | undefined;
  #refundTimer: NodeJS.Timeout | undefined;
  #isRefundDue = false;
  /** Estimated minus actual tokens of finished calls, which the next write applies. */
  #correction = 0;
  /** The same for each slot of the window. */
  readonly #refunds = new Map<number, Share>();
  readonly #permits = new WeakMap<object, Permit>();
  readonly #answers = new RecentAnswers();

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
   * Takes a permit for a call, waiting if necessary. Resolves with false if none will be free within `patienceMs`.
   * Rejects with the signal's reason, or if the broker is unreachable.
   * @param call an object that identifies the call for {@link settle}
   */
  async take(
    call: object,
    estimate: Estimate,
    patienceMs: number,
    signal: AbortSignal,
  ): Promise<boolean> {
    if (patienceMs === 0 && this.#queue.length > 0) return false;
    signal.throwIfAborted();
    const untilMs = performance.now() + patienceMs;
    const { promise, resolve, reject } = Promise.withResolvers<boolean>();
    const waiter = { call, estimate, untilMs, resolve, reject };
    const abort = (): void => {
      this.#queue = this.#queue.filter((one) => one !== waiter);
      reject(signal.reason as Error);
    };
    const stop = onAbort(signal, abort);
    this.#queue.push(waiter);
    this.#wake();
    return promise.finally(stop);
  }

  /**
   * Replaces what a call has reserved with what it has used. A request without a permit, such as a
   * probe or a repair, is counted afterwards.
   * @param isAnswer false if the model has not finished its answer
   */
  settle(call: object, usage?: Usage, isAnswer = false): void {
    const permit = this.#permits.get(call);
    this.#permits.delete(call);
    if (this.#tokens === UNLIMITED || (permit ?? usage) === undefined) return;
    if (usage && isAnswer && permit?.agent !== undefined)
      this.#answers.add(permit.agent, usage.outputTokens);
    const tokens = (permit?.tokens ?? 0) - (usage ? usage.inputTokens + usage.outputTokens : 0);
    this.#correction += tokens;
    const slot = permit?.slot ?? this.#view?.levels.window?.at(-1)?.[0];
    if (slot !== undefined) this.#refund(slot, { calls: permit ? 1 : 0, tokens });
    this.#refundTimer ??= setTimeout(() => this.#writeRefunds(), REFUND_MS).unref();
  }

  #refund(slot: number, added: Share): void {
    const before = this.#refunds.get(slot) ?? NO_SHARE;
    const sum = { calls: before.calls + added.calls, tokens: before.tokens + added.tokens };
    if (sum.calls === 0 && sum.tokens === 0) this.#refunds.delete(slot);
    else this.#refunds.set(slot, sum);
  }

  /** Other processes may be waiting for the tokens, although this one makes no further call. */
  #writeRefunds(): void {
    clearTimeout(this.#refundTimer);
    this.#refundTimer = undefined;
    this.#isRefundDue = this.#refunds.size > 0;
    this.#wake();
  }

  /** Gives the unused tokens back, if the broker answers in time. */
  async close(): Promise<void> {
    this.#writeRefunds();
    if (this.#pumping) await settledWithin(this.#pumping, CLOSE_MS);
    this.#stop?.();
  }

  #wake(): void {
    if (this.#queue.length === 0 && !this.#isRefundDue) return;
    this.#pumping ??= this.#pump().finally(() => {
      this.#pumping = undefined;
      this.#wake();
    });
  }

  /** Serves the waiting calls in order until the queue is empty, and writes refunds that are due. */
  async #pump(): Promise<void> {
    try {
      while (this.#queue.length > 0 || this.#isRefundDue) {
        const now = performance.now();
        const levels = this.#levels(now);
        const fullMs = fullForMs(levels.window, this.#tokens.perMinute);
        this.#dismiss(levels, fullMs, now);
        const batch = this.#queue.slice(0, Math.floor(this.#batch));
        const wait = Math.max(fullMs, this.#waitMs(levels, batch.length, this.#tokensOf(batch)));
        // Serve the batch if its permits are available, or else sleep until they are.
        if (batch.length > 0 && wait === 0)
          await this.#serve(this.#fitting(batch, levels.window), levels, now);
        else if (this.#isRefundDue) await this.#serve([], levels, now);
        else if (batch.length > 0) await sleep(Math.ceil(Math.min(wait, RECHECK_MS)));
      }
    } catch (error) {
      for (const { reject } of this.#queue.splice(0)) reject(error);
      this.#isRefundDue = false; // the next write has the refunds
    }
  }

  /** Cuts a batch after the call that fills the minute. */
  #fitting(batch: Waiter[], window: TokenWindow): Waiter[] {
    let left = this.#tokens.perMinute - tokensIn(window);
    const last = batch.findIndex((waiter) => (left -= this.#tokensOf([waiter])) <= 0);
    return last < 0 ? batch : batch.slice(0, last + 1);
  }

  #tokensOf(waiters: readonly Waiter[]): number {
    let sum = 0;
    for (const { estimate } of waiters) {
      const { input, output, agent } = estimate;
      sum += input + (agent === undefined ? output : this.#answers.expected(agent, output));
    }
    return sum;
  }

  /** Turns away the waiting calls that would time out before their turn. */
  #dismiss(levels: Required<Levels>, fullMs: number, nowMs: number): void {
    const mayRefund = hasRunningCalls(levels.window);
    const ahead: Waiter[] = [];
    let tokens = 0;
    for (const waiter of this.#queue) {
      const own = this.#tokensOf([waiter]);
      const requestsMs = waitMs(this.#requests, levels.requests, ahead.length + 1);
      const tokensMs = waitMs(this.#tokens, levels.tokens, tokens + own);
      // Refunds cannot be predicted, so a call that they may admit waits for all of its time.
      const nextLookMs = Math.min(RECHECK_MS, Math.max(fullMs, tokensMs));
      const wait = Math.max(nextLookMs, requestsMs, mayRefund ? 0 : tokensMs);
      if (wait > 0 && nowMs + wait > waiter.untilMs) waiter.resolve(false);
      else {
        ahead.push(waiter);
        tokens += own;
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
    const reserved = batch.map((one) => ({ ...one, tokens: this.#tokensOf([one]) }));
    const tokens = this.#tokensOf(batch);
    const revision = this.#view?.revision ?? 0;
    const window =
      this.#tokens === UNLIMITED
        ? []
        : withCalls(levels.window, { calls: batch.length, tokens }, revision);
    const [slot = revision] = window.at(-1) ?? [];
    const left = {
      requests: levels.requests - batch.length,
      tokens: levels.tokens - tokens,
      window,
    };
    try {
      const written = await this.#bucket.put(this.#key, left, { revision });
      this.#correction -= correction;
      for (const [id, one] of refunds) this.#refund(id, { calls: -one.calls, tokens: -one.tokens });
      this.#isRefundDue &&= this.#refunds.size > 0;
      for (const one of reserved)
        this.#permits.set(one.call, { slot, tokens: one.tokens, agent: one.estimate.agent });
      this.#see(left, written, nowMs);
      // A call that was aborted during the write will never use its permit.
      for (const one of batch) if (!this.#queue.includes(one)) this.settle(one.call);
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

function part(level: number, { burst }: Rate): number {
  return burst === Infinity ? 1 : Math.max(0, level / burst);
}
