import { DEFAULT_BACKOFF, type MeshError, backoffMs, isMeshError, sleep } from "@plexus/core";
import { affinity } from "./affinity.ts";
import { Countdown, awakeMs } from "../base/countdown.ts";
import type { Deployment } from "./deployment.ts";
import { Failure, TO_MEND } from "../base/failure.ts";
import { chain, type Group } from "./group.ts";
import type { Health } from "../resilience/health.ts";
import { Candidates, type NextDeployment } from "./candidates.ts";
import { probed } from "./probe.ts";
import type { Log } from "../base/log.ts";
import {
  DeploymentUnavailable,
  type MeteredCall,
  type MeterParts,
  type UsageMeter,
} from "./metering.ts";
import type { AnswerPart, ModelReply, ModelRequest } from "../base/model.ts";
import { contextFull, cutOff } from "../providers/reply-failure.ts";
import { abortFailure } from "../resilience/attempt.ts";

/** A model call in progress. */
export type Call = MeteredCall;

/** Validates a reply. Returns undefined if it is acceptable, or else the problem and a request that asks for a repair. */
export type Check = (reply: ModelReply) => { problem: string; repair: ModelRequest } | undefined;

export interface RouteParts {
  readonly groups: ReadonlyMap<string, Group>;
  readonly health: Health;
  readonly meter: UsageMeter;
  readonly log: Log;
  readonly onOutage: MeterParts["onOutage"];
  readonly onFailedAttempt?: ((error: MeshError) => void) | undefined;
}

const LOCKED_MS = 60_000; // how long a deployment is skipped when an operator must change the key, pay, or name another model

/** A budget, a breaker or a full queue may refuse a call that has already reserved its tokens. */
function refundIfUnsent({ rateLimit }: Deployment, call: Call): Disposable | undefined {
  return rateLimit && { [Symbol.dispose]: () => rateLimit.settle(call.cost) };
}

/** Routes a call to a deployment that answers it. All retries and fallbacks happen here. */
export class Route {
  readonly #parts: RouteParts;

  constructor(parts: RouteParts) {
    this.#parts = parts;
  }

  /** Rejects with a `MeshError`: the last failure, or why no deployment could be asked. */
  async generate(
    group: string,
    request: ModelRequest,
    call: Call,
    check?: Check,
  ): Promise<{ reply: ModelReply; deployment: Deployment }> {
    const candidates = this.#candidates(group, request, call);
    for (;;) {
      const next = candidates.next() ?? (await this.#repeatOrThrow(group, candidates, call, false));
      using _ = refundIfUnsent(next.deployment, call);
      if (!(await this.#admit(next, candidates, request, call))) continue;
      try {
        const reply = await this.#hedged(
          next,
          candidates,
          request,
          { ...call, alternatives: next.alternatives },
          check,
        );
        if (reply !== undefined) return reply;
      } catch (error) {
        this.#judge(next.deployment, candidates, error);
        if (request.relay?.once) candidates.end();
      }
    }
  }

  /** Like `generate`, for a stream. A failure before the first text is retried elsewhere; a later failure is thrown. */
  async *stream(
    group: string,
    request: ModelRequest,
    call: Call,
  ): AsyncGenerator<{ part: AnswerPart; deployment: Deployment }> {
    const candidates = this.#candidates(group, request, call);
    let hasPieces = false;
    for (;;) {
      const next = candidates.next() ?? (await this.#repeatOrThrow(group, candidates, call, true));
      using _ = refundIfUnsent(next.deployment, call);
      if (!(await this.#admit(next, candidates, request, call))) continue;
      const { deployment, alternatives } = next;
      let shown = false;
      if (hasPieces) yield { part: { type: "piece" }, deployment };
      try {
        candidates.count();
        for await (const part of this.#parts.meter.stream(deployment, request, {
          ...call,
          alternatives,
        })) {
          if (part.type === "text") shown ||= part.text !== "" || part.relayed !== undefined;
          hasPieces ||= part.type === "piece";
          yield { part, deployment };
        }
        return;
      } catch (error) {
        this.#judge(deployment, candidates, error);
        if (shown) throw candidates.error(group);
      }
    }
  }

  /**
   * Throws the error of a call that has no attempt left, unless an outage has just ended. An outage
   * must not use up the attempts of unattended work, so its error names a time to wait.
   */
  async #repeatOrThrow(group: string, candidates: Candidates, call: Call, streams: boolean) {
    const { unattended, durable } = call.time;
    const reported = (unattended || durable) && candidates.failureToReport();
    if (!reported) throw candidates.error(group);
    const { deployment, failure } = reported;
    // A caller may be waiting for other durable work, so its failures count until the breaker opens. A failed trial does not.
    if (!unattended && !deployment.breaker.refuses) throw candidates.error(group);
    // The provider bills an answer that it has begun, so the work's attempts must limit those.
    const isBilled = failure.begun || failure.kind === "stream" || failure.kind === "stall";
    if (failure.rule.breaker !== "failure" || failure.busy || isBilled)
      throw candidates.error(group);
    if (await this.#isOutage(reported, candidates, call, streams)) {
      deployment.downUntilMs = Infinity;
      throw candidates.error(group, deployment.breaker.resetMs);
    }
    const next = candidates.afterOutage(deployment);
    if (next === undefined || call.signal.aborted) throw candidates.error(group);
    return next;
  }

  /** A few calls may never open the breaker, so a probe tells an outage from a bad request. */
  async #isOutage(
    { deployment, failure }: { deployment: Deployment; failure: Failure },
    { request, isRepeatRefused }: Candidates,
    call: Call,
    streams: boolean,
  ): Promise<boolean> {
    if (isRepeatRefused) return true;
    if (failure.ofRequest) return false;
    if (failure.general || deployment.unavailable === "open") return true;
    const { meter } = this.#parts;
    const { idempotencyKey: _, ...own } = call; // the key belongs to the caller's request
    const send = (probe: ModelRequest) =>
      streams
        ? Array.fromAsync(meter.stream(deployment, probe, own))
        : meter.generate(deployment, probe, own);
    return probed(failure, request, send).then(
      ({ general }) => general,
      (error: unknown) => isRefusal(error) || error instanceof DeploymentUnavailable,
    );
  }

  #candidates(group: string, request: ModelRequest, { time }: Call): Candidates {
    const groups = chain(this.#parts.groups, group);
    return new Candidates(groups, affinity(groups, request) ?? Math.random, time, request);
  }

  /** Waits for the backoff, the pushback gate, the rate limit and the breaker. Returns false if the deployment is skipped. */
  async #admit(
    next: NextDeployment,
    candidates: Candidates,
    request: ModelRequest,
    call: Call,
  ): Promise<boolean> {
    const { deployment, failures, alternatives } = next;
    if (deployment.breaker.refuses && !deployment.takes(request, call.thread)) {
      candidates.pass(deployment, "open");
      return false;
    }
    let putOff = false;
    try {
      if (failures > 0) {
        await sleep(backoffMs(DEFAULT_BACKOFF, failures, Math.random), call.signal);
      }
      if (!deployment.gate.open) {
        putOff = true;
        if (!(await passGate(next, call))) {
          candidates.pass(deployment, "cooling");
          return false;
        }
        putOff = false;
      }
      const limit = deployment.rateLimit;
      if (limit !== undefined) {
        const { time, signal } = call;
        const patienceMs = alternatives ? 0 : time.durable ? Infinity : time.leftMs;
        const estimate = this.#parts.meter.estimate(request, call);
        const take = () => limit.take(call.cost, estimate, patienceMs, signal);
        if (!(await time.withBrokerRetry(take, signal, this.#parts.onOutage))) {
          candidates.pass(deployment, "limited");
          return false;
        }
      }
    } catch (error) {
      if (putOff && isDeadline(call.signal)) {
        candidates.pass(deployment, "cooling");
        candidates.end(); // report the provider's pause rather than a timeout
        return false;
      }
      if (call.signal.aborted) throw abortFailure(call.signal).toMeshError(deployment.id);
      throw error;
    }
    if (
      deployment.breaker.state === "half-open" &&
      !deployment.takes(request, call.thread) &&
      !(await call.time.aside(this.#parts.health.mayTry(deployment)))
    ) {
      candidates.pass(deployment, "open");
      return false;
    }
    return true;
  }

  /** Makes an attempt. If the group hedges and the attempt is slow, races it against a second attempt at another deployment. */
  async #hedged(
    { group, deployment }: NextDeployment,
    candidates: Candidates,
    request: ModelRequest,
    call: Call,
    check: Check | undefined,
  ): Promise<{ reply: ModelReply; deployment: Deployment } | undefined> {
    candidates.count();
    const { hedgeMs } = group;
    if (hedgeMs === undefined || request.tools !== undefined) {
      return { reply: await this.#attempt(deployment, request, call, check), deployment };
    }
    const race = new AbortController();
    const signal = AbortSignal.any([call.signal, race.signal]);
    const start = async (one: Deployment) => ({
      reply: await this.#attempt(one, request, { ...call, signal }, check),
      deployment: one,
    });
    const first = start(deployment);
    const late = Promise.withResolvers<boolean>();
    const waiting = new Countdown(hedgeMs, () => late.resolve(true));
    const slow = await Promise.race([first.then(() => false), late.promise]).finally(() =>
      waiting.stop(),
    );
    const other = slow ? this.#other(group, deployment) : undefined;
    if (other === undefined) return first;
    candidates.count();
    const second = start(other);
    try {
      return await Promise.any([first, second]);
    } catch {
      for (const [one, attempt] of [
        [deployment, first],
        [other, second],
      ] as const) {
        // Both attempts have already failed, so this `await` only collects each error.
        await attempt.catch((error: unknown) => this.#judge(one, candidates, error));
      }
      return undefined;
    } finally {
      race.abort(new Failure("aborted", "another deployment was faster."));
    }
  }

  /** Another deployment of the group that can be asked at once. */
  #other(group: Group, first: Deployment): Deployment | undefined {
    return group.deployments.find(
      (one) =>
        one !== first &&
        one.unavailable === undefined &&
        !one.full &&
        one.breaker.state === "closed" &&
        one.rateLimit === undefined,
    );
  }

  async #attempt(
    deployment: Deployment,
    request: ModelRequest,
    call: Call,
    check: Check | undefined,
  ): Promise<ModelReply> {
    const { meter } = this.#parts;
    let reply = await meter.generate(deployment, request, call);
    for (let repairs = 0; ; repairs++) {
      const fault = check?.(reply);
      if (fault === undefined) return reply;
      // Do not ask for a repair if the context window is full, because the new answer would be truncated at the same point.
      if (reply.contextFull) throw contextFull();
      if (reply.finishReason === "length")
        throw cutOff("the object", meter.maxTokens(request) ?? reply.usage.outputTokens);
      if (repairs === 1) {
        const text = `the answer does not match the schema, and was not repaired. ${fault.problem}`;
        throw new Failure("structure", text.replaceAll(/\s+/g, " "));
      }
      reply = await meter.generate(deployment, fault.repair, { ...call, alternatives: false });
    }
  }

  /** Applies a failed attempt to the deployment's health and the call's candidates. Rethrows errors unrelated to the deployment. */
  #judge(deployment: Deployment, candidates: Candidates, error: unknown): void {
    const { health, log } = this.#parts;
    if (error instanceof Failure) {
      const { kind, status, retryAfterMs, rule } = error;
      const told = { model: deployment.id, status, reason: error.message };
      const counts = rule.breaker === "failure" && !error.ofRequest;
      if (error.busy || counts) deployment.troubled(error, candidates.request);
      if (rule.locks) {
        health.reportLock(deployment, kind, LOCKED_MS);
        deployment.lock(LOCKED_MS, error, candidates.request);
        log.warn(told, TO_MEND[kind]!);
      } else if (counts && !error.busy && deployment.unavailable === "open") {
        log.warn(told, "the deployment keeps failing, and its breaker is open");
      } else if (error.busy) {
        if (deployment.gate.pausedMs === 0) log.info(told, "the provider asks for a pause");
        health.coolDown(deployment, deployment.gate.pauseAfter(retryAfterMs), kind !== "rateLimit");
      }
      candidates.failed(deployment, error);
      this.#parts.onFailedAttempt?.(error.toMeshError(deployment.id));
    } else if (error instanceof DeploymentUnavailable || isMeshError(error, "OVERLOADED")) {
      const putOff = deployment.locked ? "locked" : "cooling";
      candidates.uncount();
      candidates.pass(deployment, error instanceof DeploymentUnavailable ? putOff : "full");
    } else if (isRefusal(error)) candidates.pass(deployment, "open");
    else throw error;
  }
}

/**
 * Waits out the provider's pause. Returns false if the pause outlasts the call's wait. If the provider answers other calls meanwhile, it
 * only lacks capacity, and the wait does not use up a patient call's time.
 */
async function passGate(
  { deployment: { gate, timeoutMs }, alternatives }: NextDeployment,
  { time, signal }: Call,
): Promise<boolean> {
  if (alternatives || !time.patient) return gate.pass(alternatives ? 0 : time.waitsUntilMs, signal);
  for (;;) {
    const [beganMs, untilMs] = [awakeMs(), time.waitsUntilMs];
    if (!gate.open && performance.now() + gate.pausedMs >= untilMs) return false;
    const passed = await time.aside(gate.pass(untilMs, signal));
    const waitedMs = awakeMs() - beganMs;
    const works = gate.answeredMs >= beganMs - timeoutMs;
    if (!works) time.spend(waitedMs);
    if (passed || !works) return passed;
  }
}

function isDeadline({ reason }: AbortSignal): boolean {
  return reason instanceof Failure && reason.kind === "deadline";
}

/** Whether opossum's breaker rejected the attempt, which happens if another call got there first. */
function isRefusal(error: unknown): boolean {
  return error instanceof Error && "code" in error && error.code === "EOPENBREAKER";
}
