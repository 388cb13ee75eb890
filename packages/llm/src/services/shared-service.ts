import { MeshError, canceledError, declareOutage, outageOf, sleep } from "@plexus/core";
import { isBrokerTransient } from "../base/call-time.ts";
import { newMember } from "../base/fleet.ts";
import { silentLog, type Log } from "../base/log.ts";
import type { Breaker } from "../resilience/breaker.ts";
import { Health, type Service } from "../resilience/health.ts";
import { PushbackGate } from "../resilience/pushback-gate.ts";
import { Caller } from "./caller.ts";
import { MEMBERSHIP_MS, SharedLimit } from "./shared-limit.ts";
import type { Sharing } from "./sharing-options.ts";
import type { Claim, Limit } from "./timetable.ts";

/** Without a limit, the calls after a pause double at this interval. */
const DOUBLING_MS = 500;

/** A service behind `breaker()` whose breaker, limit and pause a fleet shares. */
export class SharedService implements Service {
  readonly id: string;
  readonly sharedKey: string;
  readonly breaker: Breaker;
  readonly gate = new PushbackGate(() => Infinity, Math.random, DOUBLING_MS);
  readonly #log: Log;
  readonly #health: Health;
  readonly #limit: SharedLimit;
  readonly #closing = new AbortController();
  /** The first call of each running attempt, by the attempt's signal, unless it was refused. */
  readonly #firstCalls = new WeakMap<AbortSignal, Promise<void>>();
  readonly #timer: NodeJS.Timeout;
  #stopWatch: (() => void) | undefined;
  /** Undefined after a failure, so that the next call tries again. */
  #opening: Promise<void> | undefined;
  #isBrokerAway = false;
  #warnedOf: string | undefined;

  constructor(name: string, breaker: Breaker, { fleet, limit }: Sharing) {
    this.id = name;
    this.sharedKey = `${name}.service`;
    this.breaker = breaker;
    this.#log = fleet.log ?? silentLog;
    const member = newMember(fleet);
    this.#health = new Health(fleet, this.#log, member);
    this.#health.add(this);
    this.#limit = new SharedLimit({
      bucket: fleet.bucket("rates", { storage: "memory" }),
      key: this.sharedKey,
      member,
      limit,
      pausedMs: () => this.gate.pausedMs,
      onOtherLimit: (other) => this.#warnOf(limit, other),
    });
    // The first call reports a refusal of the broker.
    const announce = (): void => {
      if (fleet.closed) return clearInterval(this.#timer);
      const update = () => limit && this.#limit.update();
      this.#open().then(update, () => undefined);
    };
    this.#timer = setInterval(announce, MEMBERSHIP_MS / 3).unref();
    announce();
  }

  /**
   * Waits until a call may be sent. Resolves with false if another process makes the breaker's
   * trial, and rejects with `RATE_LIMITED` if the wait would be long.
   */
  async admit(): Promise<boolean> {
    const opening = this.#open();
    if (this.#isBrokerAway) opening.catch(() => undefined);
    else await opening;
    if (this.breaker.refuses) return false;
    if (!this.gate.open || this.#limit.limit) await this.#waitInTurn();
    return this.breaker.state !== "half-open" || this.#health.mayTry(this);
  }

  /** Notes what the function has returned, which may be a response that refuses the request. */
  answered(result: unknown): void {
    if (result instanceof Response && !result.ok) this.heed(result);
    else this.gate.answered();
  }

  /** Pauses all processes if an error or a response asks for that. True for a rate limit. */
  heed(outcome: unknown): boolean {
    const outage = outageOf(outcome);
    // Another agent has met this outage, at a service of its own.
    if (outage === undefined || outage.received) return false;
    declareOutage(outcome, { ...outage, service: this.id });
    const isLimit = outage.kind === "rate-limit";
    if (isLimit || outage.afterMs) {
      if (this.gate.pausedMs === 0)
        this.#log.info({ service: this.id, reason: outage.text }, `${this.id} asks for a pause`);
      this.#health.coolDown(this, this.gate.pauseAfter(outage.afterMs));
    }
    return isLimit;
  }

  dispose(): void {
    clearInterval(this.#timer);
    this.#closing.abort(canceledError(`The breaker of ${this.id} is disposed.`));
    this.gate.dispose();
    this.#limit.leave();
    this.#stop();
  }

  #open(): Promise<void> {
    return (this.#opening ??= this.#watch().catch((error: unknown) => {
      this.#stop();
      this.#opening = undefined;
      this.#isBrokerAway = isBrokerTransient(error);
      if (!this.#isBrokerAway) throw error;
    }));
  }

  async #watch(): Promise<void> {
    this.#stopWatch = await this.#limit.watch();
    await this.#health.open();
    this.#isBrokerAway = false;
    if (this.#closing.signal.aborted) this.#stop();
  }

  #stop(): void {
    this.#stopWatch?.();
    void this.#health.close();
  }

  /** An attempt's later calls follow its first. Otherwise one with many would never get to its end. */
  async #waitInTurn(): Promise<void> {
    using caller = new Caller(this.#closing.signal);
    const { attempt } = caller;
    const first = attempt && this.#firstCalls.get(attempt);
    const waited = first?.then(() => this.#wait(caller, true)) ?? this.#wait(caller, false);
    if (attempt && !first) {
      this.#firstCalls.set(attempt, waited);
      waited.catch(() => this.#firstCalls.delete(attempt));
    }
    await waited;
  }

  async #wait(caller: Caller, hasCalled: boolean): Promise<void> {
    const { signal } = caller;
    for (let claim = caller.claim(hasCalled); ; claim = caller.claim(true)) {
      if (this.#limit.limit === undefined) return this.#passGate(claim, signal);
      const booking = await this.#limit.ask(claim, signal);
      const waitMs = Math.ceil(booking.atMs - this.#limit.nowMs);
      if (booking.kind === "refused") throw this.#refusal(Math.max(0, waitMs), true);
      if (waitMs > 0) await sleep(waitMs, signal);
      if (this.gate.pausedMs === 0 && !this.#limit.isMissed(booking)) return;
    }
  }

  async #passGate({ patienceMs }: Claim, signal: AbortSignal): Promise<void> {
    if (!(await this.gate.pass(performance.now() + patienceMs, signal)))
      throw this.#refusal(Math.ceil(this.gate.pausedMs), false);
  }

  /** @param isExact true if the work is to return at that very time, without jitter */
  #refusal(afterMs: number, isExact: boolean): MeshError {
    const { limit } = this.#limit;
    const isPaused = this.gate.pausedMs > 0 || limit === undefined;
    const why = isPaused ? "it has asked for a pause" : `its limit is ${inWords(limit)}`;
    const details = { service: this.id, retryAfterMs: afterMs, ...(isExact && { exact: true }) };
    return new MeshError("RATE_LIMITED", `${this.id} is not called yet: ${why}.`, { details });
  }

  #warnOf(own: Limit | undefined, other: Limit): void {
    const stated = own ? inWords(own) : "no limit";
    const text = `This process states ${stated} for ${this.id}, and another ${inWords(other)}. All keep to the lowest limit.`;
    if (text !== this.#warnedOf) this.#log.warn({ service: this.id }, text);
    this.#warnedOf = text;
  }
}

function inWords({ requests, perMs }: Limit): string {
  return `${requests} ${requests === 1 ? "request" : "requests"} in ${perMs / 1_000} s`;
}
