import { MeshError, raceSignal, settledWithin } from "@plexus/core";
import type { Answer, Charge, CheapFirstOutcome } from "../answers/answer.ts";
import { abortFailure } from "../resilience/attempt.ts";
import { BudgetExceeded } from "../spending/budget-exceeded.ts";
import { NOTHING, nanoUsd, plus, share, smaller, usd, type Amount } from "../base/amount.ts";
import { attachedTokens } from "../base/attachments.ts";
import type { CallScope } from "../spending/budget-limits.ts";
import type { Budgets } from "../spending/budgets.ts";
import type { Estimate } from "../spending/rate-limit.ts";
import type { Reservation } from "../spending/reservation.ts";
import type { CallTime } from "../base/call-time.ts";
import type { AttemptContext, Deployment } from "./deployment.ts";
import { LEAST_OUTPUT } from "./output-limit.ts";
import { Countdown } from "../base/countdown.ts";
import { Failure, STOPPED_READING } from "../base/failure.ts";
import type { LlmMetrics } from "./metrics.ts";
import type { AnswerPart, ModelPart, ModelReply, ModelRequest, Usage } from "../base/model.ts";
import { NO_USAGE, addUsage } from "../base/usage.ts";
import { unpricedError } from "../providers/prices/own-prices.ts";
import { fileTokens } from "../providers/files/file-tokens.ts";
import { writeFactor } from "../providers/history/cache-marks.ts";
import { upperBound } from "../providers/prices/price.ts";
import { extentOf } from "./request-extent.ts";
import type { UsageLedger } from "../spending/usage-ledger.ts";

/** The accumulated cost of one call over all its attempts. */
export class CallCost {
  nanoUsd = 0;
  usage = NO_USAGE;
  attempts = 0;
  /** True if the price of any attempt was unknown, so that the total cost is incomplete. */
  unpriced = false;
  cheapFirst: CheapFirstOutcome | undefined;
  /** The ids of the deployments that the call has tried. */
  readonly tried: string[] = [];

  add(usage: Usage, cost: number, unpriced: boolean): void {
    this.unpriced ||= unpriced;
    this.nanoUsd += cost;
    this.usage = addUsage(this.usage, usage);
  }

  /** Builds the caller's answer from a reply and the call's total cost. */
  answer(reply: ModelReply, model: string): Answer {
    const { text, toolCalls, finishReason, sources, unshown, sections, displaced, details } = reply;
    return {
      text,
      toolCalls,
      finishReason,
      ...(sources && { sources }),
      ...(unshown && { unshown }),
      ...(sections && { sections }),
      ...(displaced && { displaced }),
      ...(details && { details }),
      model,
      ...this.charge,
    };
  }

  get charge(): Charge {
    return {
      usage: this.usage,
      costUsd: usd(this.nanoUsd),
      ...(this.unpriced && { unpriced: true }),
      ...(this.cheapFirst && { cheapFirst: this.cheapFirst }),
      attempts: this.attempts,
    };
  }
}

/** The details of a call that the usage meter needs. */
export interface MeteredCall {
  readonly signal: AbortSignal;
  readonly time: CallTime;
  /** Another deployment could be asked, so even a durable call does not join a long queue. */
  readonly alternatives?: boolean;
  readonly scope: CallScope;
  readonly cost: CallCost;
  /** If true, the call returns its answer only after its cost is recorded in the budgets. */
  readonly confirm: boolean;
  readonly idempotencyKey?: string;
  /** The thread of the graph or assistant that makes the call. */
  readonly thread: string | undefined;
}

export interface MeterParts {
  readonly budgets: Budgets;
  readonly metrics: LlmMetrics;
  readonly usage: UsageLedger;
  /** Output limit in tokens for requests that set none. Undefined: the model's own limit. */
  readonly maxTokens: number | undefined;
  /** Called when a durable call waits because the broker is unreachable. */
  readonly onOutage: (error: unknown) => void;
}

/** Thrown if the deployment was locked or paused while the call waited for a concurrency slot. */
export class DeploymentUnavailable extends Error {}

const SEARCH_TOKENS = 15_000; // the input that is reserved for the results of one search
const BYTES_PER_TOKEN = 4; // assumed if the provider reports no token count

/** Estimates a request's input tokens from average ratios. */
export function guessInput(request: ModelRequest): number {
  const bound = upperBound(request, 0);
  return Math.ceil(bound.inputTokens / BYTES_PER_TOKEN) + attachedTokens(request.messages);
}

/** Reserves each attempt's cost once the attempt has a concurrency slot, and charges the actual cost when it ends. */
export class UsageMeter {
  readonly #parts: MeterParts;
  readonly #fileTokens = new WeakMap<Deployment, (request: ModelRequest) => number>();

  constructor(parts: MeterParts) {
    this.#parts = parts;
  }

  /** The output limit in tokens, if the user has set one. */
  maxTokens(request: ModelRequest): number | undefined {
    return request.maxTokens ?? this.#parts.maxTokens;
  }

  /** Estimates a request's tokens for the rate limit. If the answer is longer, the count is corrected afterwards. */
  estimate(request: ModelRequest, { scope }: MeteredCall): Estimate {
    const [input, output] = [guessInput(request), this.maxTokens(request)];
    if (output !== undefined) return { input, output };
    return { input, output: LEAST_OUTPUT, agent: scope.agent ?? "-" };
  }

  async generate(
    deployment: Deployment,
    request: ModelRequest,
    call: MeteredCall,
  ): Promise<ModelReply> {
    const attempt = await this.#begin(deployment, request, call);
    try {
      return await attempt.end(
        await deployment.generate(attempt.request, attempt.options, call.time),
      );
    } catch (error) {
      attempt.fail(error);
      throw error;
    } finally {
      deployment.leave();
    }
  }

  async *stream(
    deployment: Deployment,
    request: ModelRequest,
    call: MeteredCall,
  ): AsyncGenerator<AnswerPart> {
    const attempt = await this.#begin(deployment, request, call);
    try {
      for await (const part of deployment.stream(attempt.request, attempt.options, call.time)) {
        if (part.type === "end") await attempt.end(part.reply);
        else attempt.made(part);
        if (part.type !== "alive") yield part;
      }
    } catch (error) {
      attempt.fail(error);
      throw error;
    } finally {
      attempt.fail(STOPPED_READING); // no effect if the attempt has already ended
      deployment.leave();
    }
  }

  /** Takes a concurrency slot and reserves the cost. A call gives up its slot while it waits for budget. */
  async #begin(
    deployment: Deployment,
    request: ModelRequest,
    call: MeteredCall,
  ): Promise<MeteredAttempt> {
    const { signal, time } = call;
    for (;;) {
      // The loop repeats only after another call has released its reservation.
      const queued = deployment.full;
      await time.aside(deployment.enter(signal, time.durable && !call.alternatives));
      try {
        if (queued && (deployment.locked || deployment.gate.pausedMs > 0))
          throw new DeploymentUnavailable();
        const open = () => this.#open(deployment, request, call);
        return await time.withBrokerRetry(open, signal, this.#parts.onOutage);
      } catch (error) {
        deployment.leave();
        if (signal.aborted && error === signal.reason) throw abortFailure(signal);
        if (!(error instanceof BudgetExceeded) || !(await mayFit(error, call))) throw error;
      }
    }
  }

  async #open(
    deployment: Deployment,
    asked: ModelRequest,
    call: MeteredCall,
  ): Promise<MeteredAttempt> {
    const { budgets } = this.#parts;
    const { output, pricing, id: model } = deployment;
    const named = this.maxTokens(asked);
    const { reserve } = call.scope;
    const most =
      named ?? (reserve && !output.told ? output.ofModel : output.tokens(deployment.busy));
    const least = named ?? Math.min(most, LEAST_OUTPUT);
    const text = upperBound(asked, least);
    const files = this.#fileTokensOf(deployment)(asked);
    const bound = { ...text, inputTokens: text.inputTokens + files };
    if (pricing(bound) === undefined && (await budgets.countsMoney(call.scope, call.signal))) {
      throw unpricedError(deployment.id, deployment.spec);
    }
    const factor = writeFactor(deployment.promptCache, asked);
    const inputTokens = Math.ceil(bound.inputTokens * factor);
    const { outputFor, searches } = extentOf(asked, deployment.spec);
    const forSearches = searches > 0 ? this.#forSearches(deployment, searches, call) : NOTHING;
    const needFor = (limit: number): Amount =>
      plus(forSearches, {
        nanoUsd: pricing({ ...bound, inputTokens, outputTokens: outputFor(limit) }) ?? 0,
        tokens: bound.inputTokens + outputFor(limit),
      });
    const wish = { least, most, needFor, model };
    const reservation = await (
      reserve
        ? reserve(budgets.limits(call.scope), wish, call.signal).finally(call.time.pause(true))
        : budgets.reserveUpTo(call.scope, wish, call.signal)
    ).catch((error: unknown) => {
      if (factor === 1 || !(error instanceof BudgetExceeded)) throw error;
    });
    // Retry without prompt caching: the budget may cover the call without the surcharge for cache writes.
    if (!reservation) return this.#open(deployment, { ...asked, promptCache: false }, call);
    const maxTokens = reservation.tokens ?? named ?? (output.told ? most : undefined);
    const request = maxTokens === undefined ? asked : { ...asked, maxTokens };
    const terms = { reservation, lowers: named === undefined };
    return new MeteredAttempt(this.#parts, deployment, request, call, terms);
  }

  /** The allowance for searches is a guess, so it takes at most half of a budget. A small budget could otherwise admit no call. */
  #forSearches({ pricing }: Deployment, searches: number, { scope }: MeteredCall): Amount {
    const tokens = searches * SEARCH_TOKENS;
    const wanted = {
      nanoUsd: pricing({ ...NO_USAGE, inputTokens: tokens }, searches) ?? 0,
      tokens,
    };
    const halves = this.#parts.budgets.limits(scope).map((limit) => share(limit, 1 / 2));
    return halves.reduce(smaller, wanted);
  }

  #fileTokensOf(deployment: Deployment): (request: ModelRequest) => number {
    return this.#fileTokens.getOrInsertComputed(deployment, () => {
      // Price a thousand tokens, because a million would get the long-context rate.
      const thousand = deployment.pricing({ ...NO_USAGE, inputTokens: 1_000 });
      return fileTokens(deployment.spec.model, thousand && usd(thousand) * 1_000);
    });
  }
}

/** Waits for room in the budget. Returns false if there will be none in time. */
async function mayFit(refused: BudgetExceeded, { signal, time }: MeteredCall): Promise<boolean> {
  const patienceMs = Math.ceil(time.waitMs);
  if (patienceMs <= 0) return false;
  const late = new AbortController();
  const patience = time.patient ? undefined : new Countdown(patienceMs, () => late.abort());
  const settling = refused.settling(AbortSignal.any([signal, late.signal]), time.patient);
  const waited = await (time.patient ? time.aside(settling) : settling);
  patience?.stop();
  if (signal.aborted && abortFailure(signal).kind !== "deadline") throw abortFailure(signal);
  return waited && !late.signal.aborted && !signal.aborted;
}

/** One attempt whose cost is reserved. */
class MeteredAttempt {
  readonly request: ModelRequest;
  readonly options: AttemptContext;
  readonly #parts: MeterParts;
  readonly #deployment: Deployment;
  readonly #call: MeteredCall;
  readonly #reservation: Reservation;
  readonly #startedMs = performance.now();
  /** True if the call was aborted before this attempt began, so that nothing is sent. */
  readonly #unsent: boolean;
  #closed = false;
  /** Bytes that the model has streamed, including hidden output. Undefined until the model begins. */
  #madeBytes: number | undefined;
  /** The reply to the probe that followed this attempt's failure. */
  #probe: ModelReply | undefined;

  constructor(
    parts: MeterParts,
    deployment: Deployment,
    request: ModelRequest,
    call: MeteredCall,
    terms: { reservation: Reservation; lowers: boolean },
  ) {
    this.#parts = parts;
    this.#deployment = deployment;
    this.#call = call;
    this.#reservation = terms.reservation;
    this.request = request;
    const { signal, idempotencyKey } = call;
    this.#unsent = signal.aborted;
    this.options = {
      signal,
      lowers: terms.lowers,
      thread: call.thread,
      isWatched: terms.reservation.covers !== undefined,
      onMade: (part) => this.made(part),
      onProbe: (reply) => void (this.#probe = reply),
      ...(idempotencyKey === undefined ? {} : { idempotencyKey }),
    };
  }

  /** Charges a reply. Throws if the reply is not a usable answer, which is still charged. */
  async end(reply: ModelReply): Promise<ModelReply> {
    const { failure } = reply;
    const settled = this.#close(failure?.kind ?? "ok", reply);
    if (settled !== undefined && this.#call.confirm) {
      const { signal, time } = this.#call;
      // Return the answer even if the charge is not recorded in time.
      await time.aside(settledWithin(raceSignal(settled, signal), Math.ceil(time.leftMs)));
    }
    if (failure !== undefined) throw failure;
    return reply;
  }

  /** Ends the attempt and charges the given usage, reported or estimated. An attempt without usage is free. */
  #close(
    outcome: string,
    { usage, costUsd: toldUsd, unpriced: unsure }: Partial<ModelReply> = {},
  ): Promise<void> | undefined {
    if (this.#closed) return undefined;
    this.#closed = true;
    const { metrics, usage: ledger } = this.#parts;
    const { id, pricing, rateLimit } = this.#deployment;
    metrics.attempt(id, outcome, performance.now() - this.#startedMs);
    this.#call.cost.attempts++;
    this.#call.cost.tried.push(id);
    const told = toldUsd === undefined ? undefined : nanoUsd(toldUsd);
    const known = usage === undefined ? 0 : (told ?? pricing(usage));
    const [cost, unpriced] = [known ?? 0, known === undefined || unsure === true];
    const tokens = usage === undefined ? 0 : usage.inputTokens + usage.outputTokens;
    rateLimit?.settle(this.#call.cost, usage, outcome === "ok");
    ledger.add(
      { agent: this.#call.scope.agent ?? "-", model: id, ok: outcome === "ok", unpriced },
      cost,
      usage,
    );
    if (usage !== undefined) {
      metrics.charge(id, usage, cost, unpriced);
      this.#call.cost.add(usage, cost, unpriced);
    }
    const actual = usage === undefined ? NOTHING : { nanoUsd: cost, tokens };
    return this.#reservation.settle(actual, usage);
  }

  /** Counts a chunk of the answer. If the answer has outgrown its cap, charges what has arrived and throws `BUDGET_EXCEEDED`. */
  made(part: Exclude<ModelPart, { type: "end" }>): void {
    if (part.type === "piece") return;
    const bytes = part.type === "text" ? Buffer.byteLength(part.text) : part.bytes;
    this.#madeBytes = (this.#madeBytes ?? 0) + bytes;
    if (this.#reservation.covers?.(this.#madeBytes) ?? true) return;
    this.fail(STOPPED_READING);
    throw new MeshError("BUDGET_EXCEEDED", "The answer has reached the cap.");
  }

  /** Ends a failed attempt. If the model had begun to answer, the attempt is charged whatever the failure. */
  fail(error: unknown): void {
    if (this.#closed) return;
    if (!(error instanceof Failure)) return void this.#close("refused"); // no request was sent
    const begun = error.begun || this.#madeBytes !== undefined;
    const rejected =
      error.rule.charge === "nothing" || (error.ofRequest && error.kind === "refused");
    const free = this.#unsent || (rejected && !begun);
    const usage: Usage = {
      inputTokens: guessInput(this.request),
      outputTokens: Math.ceil((this.#madeBytes ?? 0) / BYTES_PER_TOKEN),
      cachedTokens: 0,
      estimated: true,
    };
    void this.#close(
      error.kind,
      free ? this.#probe : { usage: addUsage(usage, this.#probe?.usage ?? NO_USAGE) },
    );
  }
}
