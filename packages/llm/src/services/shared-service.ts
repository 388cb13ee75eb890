import {
  MeshError,
  canceledError,
  giveTurn,
  outageOf,
  sleep,
  turnKeepers,
  withFacts,
  type ServiceTurn,
  type TurnKeeper,
  type Work,
} from "@plexus/core";
import { isBrokerTransient } from "../base/call-time.ts";
import { newMember } from "../base/fleet.ts";
import { silentLog, type Log } from "../base/log.ts";
import type { Breaker } from "../resilience/breaker.ts";
import { Health, type Service } from "../resilience/health.ts";
import { PushbackGate } from "../resilience/pushback-gate.ts";
import { Caller, checkDuringPause, checkingLane, nameInTurns } from "./caller.ts";
import { MEMBERSHIP_MS, SharedLimit } from "./shared-limit.ts";
import type { Sharing } from "./sharing-options.ts";
import { CHECK_MS, PATIENCE_MS, checkPeriodMs, type Claim, type Limit } from "./timetable.ts";

/** Without a limit, the calls after a pause double at this interval. */
const DOUBLING_MS = 500;
const FIRST_CHECK_MS = 1_000;

/** The calls of one running attempt. */
interface Calls {
  readonly first: Promise<void>;
  /** When the latest call was let through, in ms since the epoch. */
  sentAt: number;
}

/** A service behind `breaker()` whose breaker, limit and pause a fleet shares. */
export class SharedService implements Service, TurnKeeper {
  readonly id: string;
  readonly #fleet: Sharing["fleet"];
  readonly sharedKey: string;
  readonly breaker: Breaker;
  readonly gate = new PushbackGate(() => Infinity, Math.random, DOUBLING_MS);
  readonly #log: Log;
  readonly #health: Health;
  readonly #limit: SharedLimit;
  readonly #closing = new AbortController();
  /** The calls of each running attempt, by the attempt's signal, unless the first was refused. */
  readonly #calls = new WeakMap<AbortSignal, Calls>();
  readonly #timer: NodeJS.Timeout;
  #stopWatch: (() => void) | undefined;
  /** Undefined after a failure, so that the next call tries again. */
  #opening: Promise<void> | undefined;
  #isBrokerAway = false;
  #warnedOf: string | undefined;

  constructor(name: string, breaker: Breaker, { fleet, limit }: Sharing) {
    this.id = name;
    this.#fleet = fleet;
    if (this.name) turnKeepers.add(this);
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
      if (fleet.closed) return this.#retire();
      const renew = () => limit && this.#limit.renew();
      this.#open().then(renew, () => undefined);
    };
    this.#timer = setInterval(announce, MEMBERSHIP_MS / 3).unref();
    announce();
  }

  get name(): string {
    return nameInTurns(this.#fleet, this.id);
  }

  /**
   * Waits until a call may be sent. Resolves with false if another process makes the breaker's
   * trial, and rejects with `RATE_LIMITED` if the wait would be long.
   */
  async admit(): Promise<boolean> {
    await this.#ready();
    if (this.breaker.refuses) return false;
    if (!this.gate.open || this.#limit.limit) await this.#waitInTurn();
    return this.breaker.state !== "half-open" || this.#health.mayTry(this);
  }

  async check({ lane, atMs }: ServiceTurn): Promise<MeshError | undefined> {
    try {
      await this.#ready();
      if (this.breaker.untilTrialMs > CHECK_MS.most)
        return this.postpone(this.breaker.refusal(), lane);
      if (this.#limit.limit === undefined)
        return this.gate.pausedMs > PATIENCE_MS.postponed ? this.#refuseForPause(lane) : undefined;
      const booking = await this.#limit.check(lane, atMs, this.#closing.signal);
      return booking.kind === "place" ? undefined : this.#refuseUntil(booking.atMs, lane, atMs);
    } catch {
      return undefined; // the handler's call reports the same error
    }
  }

  /** Gives the work that fails with this error a turn, if a pause or the breaker lasts long. */
  postpone<Thrown>(error: Thrown, lane: string | undefined): Thrown {
    const soonestMs = Math.max(this.gate.pausedMs, this.breaker.untilTrialMs);
    if (lane !== undefined) checkDuringPause(error, { service: this.name, lane }, soonestMs);
    return error;
  }

  /** Notes what the function has returned, which may be a response that refuses the request. */
  answered(result: unknown, work: Work): void {
    if (result instanceof Response && !result.ok) this.heed(result, work);
    else this.gate.answered();
  }

  /** Pauses all processes if an error or a response asks for that. True for a rate limit. */
  heed(outcome: unknown, work: Work): boolean {
    const outage = outageOf(outcome);
    // Another agent has met this outage, at a service of its own.
    if (outage === undefined || outage.received) return false;
    withFacts(outcome, { outage: { ...outage, service: this.id } });
    const isLimit = outage.kind === "rate-limit";
    if (isLimit || outage.afterMs) {
      if (this.gate.pausedMs === 0)
        this.#log.info({ service: this.id, reason: outage.text }, `${this.id} asks for a pause`);
      this.#health.coolDown(this, this.gate.pauseAfter(outage.afterMs));
      this.postpone(outcome, checkingLane(work));
    }
    return isLimit;
  }

  dispose(): void {
    this.#retire();
    this.#closing.abort(canceledError(`The breaker of ${this.id} is disposed.`));
    this.gate.dispose();
    this.#limit.leave();
    this.#stop();
  }

  #retire(): void {
    clearInterval(this.#timer);
    turnKeepers.delete(this);
  }

  async #ready(): Promise<void> {
    const opening = this.#open();
    if (this.#isBrokerAway) opening.catch(() => undefined);
    else await opening;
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
    using caller = new Caller(this.name, this.#closing.signal);
    const { attempt } = caller;
    const calls = attempt && this.#calls.get(attempt);
    const waited = calls?.first.then(() => this.#wait(caller, calls)) ?? this.#wait(caller);
    const own = calls ?? { first: waited, sentAt: Date.now() };
    if (attempt && !calls) {
      this.#calls.set(attempt, own);
      waited.catch(() => this.#calls.delete(attempt));
    }
    await waited;
    own.sentAt = Date.now();
  }

  /** @param earlier the attempt's calls before this one */
  async #wait(caller: Caller, earlier?: Calls): Promise<void> {
    const { signal } = caller;
    for (let claim = caller.claim(earlier !== undefined); ; claim = caller.claim(true)) {
      if (this.#limit.limit === undefined) return this.#passGate(caller, claim);
      // Another postponement would repeat a call that no effect has recorded, and so never end.
      const mustStay =
        caller.isReturning &&
        (earlier?.sentAt ?? 0) > (caller.work.attempt?.workEnd.progressedAt ?? 0) &&
        this.gate.pausedMs < PATIENCE_MS.stays;
      const booking = await this.#limit.ask(
        mustStay ? { ...claim, returns: false } : claim,
        signal,
      );
      const waitMs = Math.ceil(booking.atMs - this.#limit.nowMs);
      if (booking.kind === "place") {
        if (waitMs > 0) await sleep(waitMs, signal);
        if (this.gate.pausedMs === 0 && !this.#limit.isMissed(booking)) return;
      } else if (mustStay && waitMs + PATIENCE_MS.stays < caller.leftMs) {
        // Ask again before the postponed work that is due at that place.
        const aheadMs = Math.max(waitMs - PATIENCE_MS.postponed, FIRST_CHECK_MS);
        await sleep(Math.min(aheadMs, CHECK_MS.most), signal);
      } else throw this.#refuseUntil(booking.atMs, checkingLane(caller.work), claim.turnMs);
    }
  }

  async #passGate(caller: Caller, { patienceMs }: Claim): Promise<void> {
    if (!(await this.gate.pass(performance.now() + patienceMs, caller.signal)))
      throw this.#refuseForPause(checkingLane(caller.work));
  }

  #refuseForPause(lane: string | undefined): MeshError {
    return this.postpone(this.#refusal(Math.ceil(this.gate.pausedMs), false), lane);
  }

  /** Refuses a call, and gives its work the turn `atMs`. @param earlierMs the turn that it had */
  #refuseUntil(atMs: number, lane: string | undefined, earlierMs: number | undefined): MeshError {
    const { nowMs, soonestMs, intervalMs } = this.#limit;
    const waitMs = Math.max(0, Math.ceil(atMs - nowMs));
    const error = this.#refusal(waitMs, true);
    if (!this.name || lane === undefined) return error;
    // The first checks of a backlog are spread over a whole period, and the later ones stay so.
    const share = 1 - Math.random() * (earlierMs === undefined ? 1 : 0.25);
    const spreadMs = Math.max(share * checkPeriodMs(soonestMs, waitMs, intervalMs), FIRST_CHECK_MS);
    const checkMs = waitMs > CHECK_MS.least ? Math.ceil(spreadMs) : Infinity;
    const turn = { service: this.name, lane, atMs };
    giveTurn(error, { turn, checkMs, soonestMs, toldMs: waitMs });
    return error;
  }

  /** @param isExact true if the work is to return at that very time, without jitter */
  #refusal(afterMs: number, isExact: boolean): MeshError {
    const { limit } = this.#limit;
    const isPaused = this.gate.pausedMs > 0 || limit === undefined;
    const why = isPaused ? "it has asked for a pause" : `its limit is ${inWords(limit)}`;
    const details = {
      service: this.id,
      retryAfterMs: afterMs,
      ...(isExact && { exact: true }),
      ...(isPaused && { unavailable: true }),
    };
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
