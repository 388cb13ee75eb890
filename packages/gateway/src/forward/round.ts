import type { IncomingMessage, ServerResponse } from "node:http";
import {
  failureFacts,
  isMeshError,
  outageOf,
  raceSignal,
  readKey,
  settledWithin,
  waitReasonOf,
  type EffectKey,
} from "@plexus/core";
import type { HandlerHost, ListenerContext } from "@plexus/mesh";
import { statusOf, type Refusal } from "../base/errors.ts";
import { writeError } from "../server/exchange.ts";
import { ended } from "./addresses.ts";
import { postponed } from "./handler-errors.ts";
import type { ForwardOptions } from "./options.ts";
import type { Answer, Posted } from "./service.ts";

/** How long the work under way may take after an interruption, which is what a drain allows. */
const GRACE_MS = 5 * 60_000;
/** How long the service then has to end its handler, before the host cancels it. */
const UNWIND_MS = 1_000;
/** The host warns if a canceled handler has not ended after this time. */
const LINGER_MS = 10_000;
/** How long a wait may keep its round, for each finished step that a new round would repeat. */
const KEEP_MS_PER_STEP = 2;
const MAX_KEEP_MS = 1_000;
const LINGERS = "a forwarded handler is canceled but has not ended, so its work and its key wait";

/** One call of a forwarded handler. It has one round, and another after each wait. */
export interface Execution {
  readonly context: ListenerContext;
  readonly host: HandlerHost;
  readonly options: ForwardOptions;
  /** The effects of all rounds by their ids, because a context takes each key only once. */
  readonly results: Map<string, Promise<unknown>>;
}

/** True for an error after which work waits. The service could only lose that meaning. */
export function concernsHost(error: unknown): boolean {
  if (!isMeshError(error) || error.code === "BUDGET_EXCEEDED") return true;
  return waitReasonOf(error) !== undefined || outageOf(error) !== undefined;
}

/**
 * One request to the service, with the work that the service asks of the host meanwhile. A failure or
 * a wait interrupts the round. Only further waits may start then, and the service's answer is
 * ignored, because the service may have taken the refusal for a result.
 */
export class Round {
  readonly execution: Execution;
  /** The errors that the service was told, which may explain why it has failed. */
  readonly #told: Error[] = [];
  /** Resolves when the service's request has ended. */
  readonly over: Promise<void>;
  readonly #end: () => void;
  readonly #interrupted = Promise.withResolvers<void>();
  /** Resolves when the service is to cancel its handler, if that still runs. */
  readonly #stopped = Promise.withResolvers<void>();
  #isStopped = false;
  #refusal: Refusal | undefined;
  #isWatched = false;
  readonly #underWay = new Set<Promise<unknown>>();
  readonly #waits: Promise<unknown>[] = [];
  #failure: { readonly error: unknown } | undefined;
  #unneeded: AbortController | undefined;

  constructor(execution: Execution) {
    this.execution = execution;
    ({ promise: this.over, resolve: this.#end } = Promise.withResolvers<void>());
  }

  /** Set once the round is interrupted or over. It answers each request for more work. */
  get refusal(): Refusal | undefined {
    // Most rounds end without a further request, and an error is costly to make.
    if (this.#isStopped) this.#refusal ??= ended("This execution has ended.");
    return this.#refusal;
  }

  /** Fires when the service has succeeded, and so needs no call that is still running. */
  get signal(): AbortSignal {
    return (this.#unneeded ??= new AbortController()).signal;
  }

  /** Makes the execution fail with this error, whatever the service answers. Returns its refusal. */
  fail(error: unknown): Refusal {
    this.#failure ??= { error };
    return this.#interrupt(`This execution has ended: ${(error as Error).message}`);
  }

  /** Interrupts the round, so that the service holds nothing during a wait. Returns its refusal. */
  waitFor(what: string, end: Promise<unknown>): Refusal {
    this.#waits.push(end);
    return this.#interrupt(`The work waits for ${what}.`);
  }

  /**
   * Gives a wait about as long to end as a new round would need to get here, so that a handler with
   * many short waits does not repeat its whole past after each. Never rejects.
   */
  async keepFor(end: Promise<unknown>, finishedSteps: number): Promise<void> {
    if (finishedSteps === 0) return;
    const ms = Math.min(KEEP_MS_PER_STEP * finishedSteps, MAX_KEEP_MS);
    const ends = [Promise.allSettled([end]), this.#interrupted.promise, this.#stopped.promise];
    await settledWithin(Promise.race(ends), ms);
  }

  /** True if only waits have interrupted the round, and the service's handler may still run. */
  get isWaiting(): boolean {
    return this.#waits.length > 0 && !this.#failure && !this.#isStopped;
  }

  /** Answers the service's `/watch` with a 410, once it is to cancel its handler. */
  watch(request: IncomingMessage, response: ServerResponse): void {
    this.#isWatched = true;
    request.resume();
    void this.#stopped.promise.then(() => writeError(response, this.refusal));
  }

  /** Registers work that must settle before the round ends. */
  awaits<T>(work: Promise<T>): Promise<T> {
    const forget = () => void this.#underWay.delete(settled);
    const settled: Promise<void> = work.then(forget, forget);
    this.#underWay.add(settled);
    return work;
  }

  /**
   * Returns the result of an effect, which runs unless an earlier round or execution has recorded it.
   * @param isFatal says which errors of `run` fail the execution. All errors of recording do.
   */
  record<T>(
    key: EffectKey,
    run: (idempotencyKey: string) => Promise<T>,
    isFatal: (error: unknown) => boolean,
  ): Promise<T> {
    if (this.refusal) throw this.refusal;
    const { context, results } = this.execution;
    const { id } = readKey(key);
    const known = results.get(id);
    if (known) return known as Promise<T>;
    let harmless: unknown;
    const noted = (error: unknown): never => {
      if (!isFatal(error)) harmless = error;
      throw error;
    };
    const result = context
      .effect(key, (idempotencyKey) => run(idempotencyKey).catch(noted))
      .catch((error: unknown) => {
        results.delete(id);
        throw error === harmless ? error : this.fail(error);
      });
    results.set(id, result);
    return this.awaits(result);
  }

  /**
   * Resolves with the service's answer, or with the ends of its waits.
   * @param address ends with the request
   */
  async outcome(
    posted: Posted,
    address: Disposable,
  ): Promise<{ readonly answer: Answer } | { readonly waiting: Promise<unknown>[] }> {
    const { context, host } = this.execution;
    host.keepUntil(this.over);
    let hasResponded = false;
    const responded = Promise.allSettled([posted.answer]).finally(() => (hasResponded = true));
    const ends: Promise<unknown>[] = [responded, this.#unwound(responded)];
    let isInterrupted: boolean;
    try {
      await raceSignal(
        Promise.race(host.abandoned ? [...ends, host.abandoned] : ends),
        context.signal,
      );
    } finally {
      isInterrupted = this.refusal !== undefined;
      this.#isStopped = true;
      this.#stopped.resolve();
      // The address stays open meanwhile, so that the effects that have begun are still recorded.
      const mayLinger = this.#isWatched || posted.service.reportsEnds;
      if (mayLinger && !hasResponded && !host.abandoned) await this.#outlast(responded);
      address[Symbol.dispose]();
      posted.close();
      this.#end();
    }
    const [response] = await responded;
    const hasSucceeded = response.status === "fulfilled" && !isInterrupted;
    if (hasSucceeded) this.#unneeded?.abort();
    // Even after a failure, calls that are being paid for finish and are recorded.
    if (this.#underWay.size > 0) await raceSignal(this.#idle(), context.signal);
    if (hasSucceeded) return { answer: response.value };
    if (this.#failure) throw this.#failure.error;
    if (this.#waits.length > 0) return { waiting: this.#waits };
    throw this.#explained((response as PromiseRejectedResult).reason as Error);
  }

  /** Notes an error that the service is about to be told, and returns it. */
  telling<E extends Error>(error: E): E {
    this.#told.push(error);
    return error;
  }

  #interrupt(why: string): Refusal {
    this.#interrupted.resolve();
    return (this.#refusal ??= ended(why));
  }

  /** Resolves when an interrupted service has had the time to finish its effects and to respond. */
  async #unwound(responded: Promise<unknown>): Promise<void> {
    await this.#interrupted.promise;
    await settledWithin(Promise.race([this.#idle(), this.over]), GRACE_MS);
    await settledWithin(responded, UNWIND_MS);
  }

  /** A service cannot cancel a thread, so only its response says that the handler has ended. */
  async #outlast(responded: Promise<unknown>): Promise<void> {
    if (!(await settledWithin(responded, LINGER_MS))) this.execution.context.log.warn({}, LINGERS);
    await responded;
  }

  async #idle(): Promise<void> {
    while (this.#underWay.size > 0) await Promise.all(this.#underWay);
  }

  #explained(failure: Error): Error {
    if (failureFacts(failure).service && this.execution.host.isTask) return postponed(failure);
    // A refusal's message reaches outside callers, unless the details of its original forbid that.
    if (statusOf(failure) < 500)
      return this.#told.findLast((one) => isEchoOf(one, failure)) ?? failure;
    const told = this.#told.at(-1)?.message;
    if (told !== undefined && !failure.message.includes(told))
      failure.message += ` (Before that, the host had refused a request of it: ${told})`;
    return failure;
  }
}

/** True if a service has passed on this error, whose message it may have cut. */
function isEchoOf(told: Error, failure: Error): boolean {
  if (!isMeshError(told) || !isMeshError(failure, told.code)) return false;
  return told.message.startsWith(failure.message);
}
