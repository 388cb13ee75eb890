import { createHash } from "node:crypto";
import { Semaphore, failureFacts, overloaded, toTimerMs, turnKeepers } from "@plexus/core";
import { abortFailure, attempt, unanswered } from "../resilience/attempt.ts";
import { Breaker } from "../resilience/breaker.ts";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import type { CallTime } from "../base/call-time.ts";
import { awakeMs } from "../base/countdown.ts";
import { echoes } from "../base/echo.ts";
import { Failure, STOPPED_READING } from "../base/failure.ts";
import { guardedStream } from "../resilience/guarded-stream.ts";
import type { AttemptOptions, Model, ModelPart, ModelReply, ModelRequest } from "../base/model.ts";
import { pricing, type Pricing } from "../providers/prices/price.ts";
import { bindsThinking } from "../providers/history/signed-thinking.ts";
import { cacheRuleOf, type PromptCache } from "../providers/history/cache-rules.ts";
import { familyOf } from "../providers/families/table.ts";
import { providerModel } from "../providers/provider.ts";
import { PushbackGate } from "../resilience/pushback-gate.ts";
import { canProbe, contentKey, originOf, type Origin } from "../resilience/origin.ts";
import type { RateLimit } from "../spending/rate-limit.ts";
import type { ModelPause } from "./model-pause.ts";
import { OutputLimit } from "./output-limit.ts";
import { SilencePolicy } from "./silence-policy.ts";
import { isUnproven, mayBeProvoked, probed } from "./probe.ts";
import type { Candidate } from "./router.ts";

/** Why a deployment takes no calls now. `locked` means that an operator has to fix it. */
export type Unavailable = "open" | "cooling" | "locked" | "full";

/** Options of an attempt at a deployment. */
export interface AttemptContext extends AttemptOptions {
  /** True if the call sets no `maxTokens`, so that a limit which the provider rejects may be lowered. */
  readonly lowers?: boolean;
  /** Receives the chunks of a non-streamed call's answer when that answer is fetched as a stream. */
  readonly onMade?: (part: Exclude<ModelPart, { type: "end" }>) => void;
  /** True if a non-streamed answer should be fetched as a stream, so that `onMade` can end it by throwing. */
  readonly isWatched?: boolean;
  /** The thread of the graph or assistant that makes the call. */
  readonly thread?: string | undefined;
  /** Receives the reply to a probe, which is charged to this attempt. */
  readonly onProbe?: (reply: ModelReply) => void;
}

/** The last failure that made a deployment unavailable, with the content digest of the request that failed. */
interface LastFailure {
  readonly failure: Failure;
  readonly content: string;
}

/**
 * Default concurrency. At a minute per call, 1,024 allow 17 calls a second. A self-hosted server would only queue so many until they time
 * out.
 */
const CONCURRENCY = { provider: 1_024, own: 64 };
const QUEUE = 256; // default limit on the number of calls that wait for a slot
const SMOOTHING = 0.2; // weight of the newest latency in the moving average
const TYPICAL = { inputTokens: 1_000, outputTokens: 300, cachedTokens: 0 }; // token usage of a typical call, for comparing prices

/** One model at one provider, with its breaker, bulkhead and pushback gate, and this process's statistics for it. */
export class Deployment implements Candidate {
  readonly id: string;
  readonly spec: DeploymentSpec;
  /** Identifies the deployment across processes. Processes with the same provider and API key share its breaker and limits. */
  readonly sharedKey: string;
  readonly breaker: Breaker;
  /** Holds calls back while the provider asks for a pause. */
  readonly gate: PushbackGate;
  readonly weight: number;
  readonly promptCache: PromptCache;
  readonly timeoutMs: number;
  readonly output: OutputLimit;
  /** Knows no price until {@link open} has resolved. */
  pricing: Pricing = () => undefined;
  cost = 0;
  latencyMs: number | undefined;
  /** Set if the deployment has `rpm` or `tpm`. */
  rateLimit: RateLimit | undefined;
  pause: ModelPause | undefined;
  /** When an answer ended the last known outage, by `performance.now()`. Infinity during one. */
  downUntilMs = -Infinity;
  /** When a request or a probe was last answered, by `performance.now()`. */
  answeredMs = -Infinity;
  readonly #silencePolicy: SilencePolicy;
  readonly #model: Model;
  readonly #bulkhead: Semaphore;
  /** The last failure that was the deployment's fault or that asked for a pause. */
  #lastFailure: LastFailure | undefined;
  #lock: (LastFailure & { readonly untilMs: number }) | undefined;

  constructor(spec: DeploymentSpec) {
    this.spec = spec;
    this.id = spec.id ?? spec.model;
    this.sharedKey = sharedKey(this.id, spec);
    const wanted = spec.promptCache;
    this.promptCache = { rule: cacheRuleOf(familyOf(spec).name, spec.model, wanted), wanted };
    this.weight = spec.weight ?? 1;
    this.output = new OutputLimit(spec);
    this.#silencePolicy = new SilencePolicy(spec);
    this.timeoutMs = this.#silencePolicy.timeoutMs;
    this.#model = providerModel(spec);
    const { concurrency = familyOf(spec).free ? CONCURRENCY.own : CONCURRENCY.provider } = spec;
    this.#bulkhead = new Semaphore(Math.ceil(concurrency));
    this.gate = new PushbackGate(() => this.#bulkhead.capacity - this.busy);
    const { errorPercent, minimumCalls, reset } = spec.breaker ?? {};
    this.breaker = new Breaker(this.id, {
      attemptMs: this.timeoutMs,
      ...(errorPercent === undefined ? {} : { errorPercent }),
      ...(minimumCalls === undefined ? {} : { minimumCalls }),
      ...(reset === undefined ? {} : { resetMs: toTimerMs(reset) }),
    });
    this.breaker.onChange((state) => {
      if (state === "open" && this.breaker.only === undefined) this.downUntilMs = Infinity;
    });
  }

  /** Whether the provider charges less for a prompt prefix that it has seen before. */
  get cachesPrompts(): boolean {
    return this.promptCache.wanted !== false && this.promptCache.rule !== "none";
  }

  /** Whether the model loses its earlier thinking when the beginning of a prompt changes. */
  get bindsThinking(): boolean {
    return bindsThinking(this.spec.model);
  }

  get busy(): number {
    return this.#bulkhead.running;
  }

  /** Whether a call would have to wait for a concurrency slot. */
  get full(): boolean {
    return this.#bulkhead.isFull();
  }

  get headroom(): number {
    return this.rateLimit?.headroom ?? 1;
  }

  /** Why the deployment takes no calls, or undefined if it is available. A half-open breaker admits one call. */
  get unavailable(): Unavailable | undefined {
    if (this.locked) return "locked";
    if (this.gate.pausedMs > 0) return "cooling";
    if (this.breaker.refuses && this.breaker.only === undefined) return "open";
    return undefined;
  }

  /** Whether the breaker is closed, or is open only for a different request. */
  takes(request: ModelRequest, thread: string | undefined): boolean {
    return this.breaker.state === "closed" || this.breaker.spares(originOf(request, thread).key);
  }

  /** Time remaining in the deployment's cool-down or lock. */
  get coolingMs(): number {
    const lockedMs = this.#lock === undefined ? 0 : this.#lock.untilMs - performance.now();
    return Math.max(lockedMs, this.gate.pausedMs);
  }

  /** Whether the deployment is skipped because an operator has to fix something. */
  get locked(): boolean {
    return this.#lock !== undefined && this.#lock.untilMs > performance.now();
  }

  /** Skips the deployment for `ms`, because an operator has to fix something. */
  lock(ms: number, failure: Failure, request: ModelRequest): void {
    this.#lock = { untilMs: performance.now() + ms, failure, content: contentKey(request) };
  }

  unlock(): void {
    this.#lock = undefined;
  }

  /** Records a failure that counts against the deployment or pauses it. */
  troubled(failure: Failure, request: ModelRequest): void {
    this.#lastFailure = { failure, content: contentKey(request) };
  }

  /** The failure that made the deployment unavailable, without the provider's message if that was about another request. */
  causeFor(request: ModelRequest): Failure | undefined {
    const { failure, content } = (this.locked ? this.#lock : this.#lastFailure) ?? {};
    return failure?.general || content === contentKey(request) ? failure : failure?.withoutWords();
  }

  /** Loads the price, the rate limit and the model's dependencies, so that the first call need not wait for them. */
  async open(): Promise<void> {
    [this.pricing] = await Promise.all([pricing(this.spec), this.#model.load()]);
    await this.rateLimit?.open();
    this.cost = this.pricing(TYPICAL) ?? Number.MAX_SAFE_INTEGER; // an unknown price is not the lowest
  }

  /**
   * Waits for a concurrency slot, which {@link leave} releases. Rejects with `OVERLOADED`, or with a `Failure` on abort.
   * @param insists wait however long the queue is, unless a queue limit is configured
   */
  async enter(signal: AbortSignal, insists: boolean): Promise<void> {
    const { capacity, queued } = this.#bulkhead;
    if (this.full && queued >= (this.spec.queue ?? (insists ? Infinity : QUEUE))) {
      throw overloaded(
        `${capacity} calls are under way and ${queued} wait: raise concurrency, or make fewer calls at once.`,
      );
    }
    try {
      const waiting = this.#bulkhead.acquire(signal);
      if (waiting) await waiting;
    } catch {
      throw abortFailure(signal);
    }
  }

  leave(): void {
    this.#bulkhead.release();
  }

  /** One attempt, under the breaker. Rejects with a `Failure`, or with `EOPENBREAKER`. */
  async generate(
    request: ModelRequest,
    options: AttemptContext,
    time: CallTime,
  ): Promise<ModelReply> {
    const startedMs = performance.now();
    const origin = originOf(request, options.thread);
    const ask = () =>
      this.#whole(request, options, time).catch(async (error: unknown) => {
        throw await this.#blame(error, request, { ...options, origin, time, streams: false });
      });
    const reply = await time.answering(() => this.breaker.run(ask, origin));
    this.gate.answered();
    this.#endOutage();
    const tookMs = performance.now() - startedMs;
    this.#noteLatency(tookMs);
    this.#silencePolicy.answered(reply.usage, tookMs);
    return reply;
  }

  /** One streaming attempt, under the breaker. The breaker gets the outcome when the stream ends. */
  async *stream(
    request: ModelRequest,
    options: AttemptContext,
    time: CallTime,
  ): AsyncGenerator<ModelPart> {
    const startedMs = performance.now();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const origin = originOf(request, options.thread);
    const refuses = this.breaker.refuses && !this.breaker.spares(origin.key);
    const guarded = this.breaker.run(() => promise, origin);
    Promise.all([guarded, promise]).catch(() => undefined); // the error is thrown below
    let begun = false;
    try {
      if (refuses) await guarded;
      for await (const part of time.receiving(this.#pieces(request, options, time))) {
        if (part.type === "end") this.#silencePolicy.answered(part.reply.usage, 0);
        if (!begun) {
          this.gate.answered();
          this.#endOutage();
          this.#noteLatency(performance.now() - startedMs);
        }
        begun = true;
        yield part;
      }
      resolve();
    } catch (error) {
      const blamed = await this.#blame(error, request, { ...options, origin, time, streams: true });
      reject(blamed);
      await guarded.catch(() => undefined); // the next attempt must find the breaker up to date
      throw blamed;
    } finally {
      reject(STOPPED_READING); // no effect if the stream has already ended
    }
  }

  dispose(): void {
    this.breaker.dispose();
    this.gate.dispose();
    if (this.pause) turnKeepers.delete(this.pause);
  }

  /** Returns the attempt's failure. If it is unclear whether the request or the deployment is at fault, a probe decides first. */
  async #blame(
    error: unknown,
    request: ModelRequest,
    how: AttemptContext & { origin: Origin; time: CallTime; streams: boolean },
  ): Promise<unknown> {
    if (!(error instanceof Failure)) return error;
    if (this.#hasHung(error)) {
      this.troubled(unanswered(Math.round(awakeMs() - error.silentSinceMs)), request);
      return new Failure(error.kind, error.message, { cause: error.cause, counts: true });
    }
    const { origin, time, streams, signal, onProbe } = how;
    // Skip the probe if it could hang as well and leave the call no time for a fallback.
    const hurried = error.rule.code === "TIMEOUT" && time.leftMs < 2 * this.timeoutMs;
    const counted = mayBeProvoked(error) && canProbe(request) && !hurried;
    if (!isUnproven(error, request) && !(counted && this.breaker.needsProbe(origin))) return error;
    const timeouts = { ms: this.timeoutMs };
    const onAnswer = (reply: ModelReply): void => {
      this.#endOutage();
      onProbe?.(reply);
    };
    return probed(error, request, async (probe) => {
      if (!streams) {
        const ask = (own: AbortSignal) => this.#model.generate(probe, { signal: own });
        const reply = await attempt(timeouts, signal, ask);
        return onAnswer(reply);
      }
      const open = (own: AbortSignal) => this.#model.stream(probe, { signal: own });
      for await (const part of guardedStream({ timeouts, signal }, open))
        if (part.type === "end") onAnswer(part.reply);
    });
  }

  /**
   * True if the `timeout` of a task or node has cut off a silence that is the deployment's fault:
   * it took most of that timeout and longer than a usual answer, and no other call was answered.
   */
  #hasHung({ cause, silentSinceMs }: Failure): boolean {
    const timeoutMs = failureFacts(cause).expiredTimeoutMs;
    if (timeoutMs === undefined || this.gate.answeredMs >= silentSinceMs) return false;
    return awakeMs() - silentSinceMs > Math.max(timeoutMs / 2, this.latencyMs ?? 0);
  }

  async #whole(
    request: ModelRequest,
    options: AttemptContext,
    time: CallTime,
  ): Promise<ModelReply> {
    const { signal, lowers } = options;
    let refusedStream = false;
    if (this.#silencePolicy.streams(request, options.isWatched)) {
      try {
        const onNoStream = () => this.#silencePolicy.cannotStream();
        const asStream = { ...options, whole: true, onNoStream };
        for await (const part of this.#pieces(request, asStream, time)) {
          if (part.type === "end") return part.reply;
          options.onMade?.(part);
        }
      } catch (error) {
        if (!refusesStream(error)) throw error;
        refusedStream = !echoes(error.message, request);
      }
    }
    try {
      const timeouts = this.#silencePolicy.timeouts(request, false, time, refusedStream);
      const reply = await attempt(timeouts, signal, (own) =>
        this.#model.generate(request, { ...options, signal: own }),
      );
      if (refusedStream) this.#silencePolicy.cannotStream();
      return reply;
    } catch (error) {
      const shorter = lowers ? this.output.lowered(request, error) : undefined;
      if (shorter === undefined) throw error;
      return this.#whole(shorter, options, time);
    }
  }

  async *#pieces(
    request: ModelRequest,
    options: AttemptContext,
    time: CallTime,
  ): AsyncGenerator<ModelPart> {
    const { signal, lowers } = options;
    let begun = false;
    try {
      const limits = { timeouts: this.#silencePolicy.timeouts(request, true, time), signal };
      const open = (own: AbortSignal) => this.#model.stream(request, { ...options, signal: own });
      for await (const part of guardedStream(limits, open)) {
        begun = true;
        yield part;
      }
    } catch (error) {
      const shorter = lowers && !begun ? this.output.lowered(request, error) : undefined;
      if (shorter === undefined) throw error;
      yield* this.#pieces(shorter, options, time);
    }
  }

  #endOutage(): void {
    this.answeredMs = performance.now();
    this.downUntilMs = Math.min(this.downUntilMs, this.answeredMs);
  }

  #noteLatency(ms: number): void {
    const before = this.latencyMs;
    this.latencyMs = before === undefined ? ms : before + SMOOTHING * (ms - before);
  }
}

function refusesStream(error: unknown): error is Failure {
  const refused = error instanceof Failure && [400, 403, 422].includes(error.status ?? 0);
  return refused && /stream/i.test(error.message);
}

/** An id that distinguishes API keys without revealing them. */
function sharedKey(id: string, spec: DeploymentSpec): string {
  const { provider, baseUrl, model, apiKey, region, project, sdkModel } = spec;
  const place = [region, project, sdkModel?.provider].filter((one) => one !== undefined);
  const secret = JSON.stringify([provider, baseUrl, model, apiKey, ...place]);
  return `${id}.${createHash("sha256").update(secret).digest("hex").slice(0, 12)}`;
}
