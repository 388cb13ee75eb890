import { MeshError, withFacts, type Random } from "@plexus/core";
import type { CallTime } from "../base/call-time.ts";
import type { Deployment, Unavailable } from "./deployment.ts";
import type { Failure, OtherFailure } from "../base/failure.ts";
import type { ModelRequest } from "../base/model.ts";
import type { Group } from "./group.ts";
import { checkingLane } from "../services/caller.ts";
import { ModelPause } from "./model-pause.ts";
import { rank } from "./router.ts";

/** Why a deployment was skipped. */
export type SkipReason = Unavailable | "limited";

/** The deployment that a call tries next. */
export interface NextDeployment {
  readonly group: Group;
  readonly deployment: Deployment;
  /** How many attempts of this call the deployment has already failed. */
  readonly failures: number;
  /** Another deployment could be asked instead. */
  readonly alternatives: boolean;
}

const SHORTEST_WAIT_MS = 1;

const codes = {
  open: "BREAKER_OPEN",
  cooling: "RATE_LIMITED",
  limited: "RATE_LIMITED",
  locked: "UNAUTHORIZED",
  full: "OVERLOADED",
} as const;

/**
 * Chooses the deployments that a call tries: each deployment of its group once, retries where they make sense, then the fallback groups. If
 * every usable deployment is cooling down, the call waits for the first to recover and starts over.
 */
export class Candidates {
  readonly request: ModelRequest;
  readonly #groups: readonly Group[];
  readonly #random: Random;
  readonly #time: CallTime;
  readonly #failures = new Map<Deployment, { last: Failure; count: number }>();
  readonly #skipped = new Map<Deployment, SkipReason>();
  /** Attempts by group, not counting attempts that a busy provider turned away. */
  readonly #asked = new Map<Group, number>();
  #at = 0;
  /** The group of the deployment that {@link next} returned last. */
  #group: Group | undefined;
  #last: { deployment: Deployment; failure: Failure } | undefined;
  #ended = false;
  /** Half of the call's timeout. `#leftMs` is the time that remained when the last attempt began. */
  readonly #halfMs: number;
  #leftMs = Infinity;
  readonly #beganMs = performance.now();
  /** The deployment that {@link afterOutage} has granted an attempt. */
  #repeated: Deployment | undefined;

  constructor(groups: readonly Group[], random: Random, time: CallTime, request: ModelRequest) {
    this.request = request;
    this.#groups = groups;
    this.#random = random;
    this.#time = time;
    this.#halfMs = time.leftMs / 2;
  }

  next(): NextDeployment | undefined {
    for (; !this.#ended && this.#at < this.#groups.length; this.#at++) {
      const group = this.#groups[this.#at]!;
      const choice = this.#hasAttempts(group) ? this.#choose(group) : [];
      const [deployment] = choice;
      if (deployment !== undefined) {
        const failures = this.#failures.get(deployment)?.count ?? 0;
        const alternatives =
          choice.length > 1 ||
          this.#at + 1 < this.#groups.length ||
          this.#groups.some((one) => this.#saturated(one).length > 0);
        this.#group = group;
        return { group, deployment, failures, alternatives };
      }
    }
    return this.#ended ? undefined : (this.#inLine() ?? this.#later());
  }

  /**
   * Grants one more attempt at a deployment whose outage has ended during this call. Its answer
   * to a probe does not show that the request caused the earlier failures.
   */
  afterOutage(deployment: Deployment): NextDeployment | undefined {
    if (this.#ended || this.#repeated) return undefined;
    // The work may have met the outage on another host, so that this process knows nothing of it.
    const last = this.#time.work.attempt?.last;
    const hasWaited = last?.code === "MODEL_FAILED" && last.postponed !== undefined;
    const downUntilMs = hasWaited ? Infinity : deployment.downUntilMs;
    if (Math.min(downUntilMs, deployment.answeredMs) < this.#beganMs) return undefined;
    this.#repeated = deployment;
    this.#skipped.delete(deployment);
    this.#group = this.#groups.find(({ deployments }) => deployments.includes(deployment))!;
    return { group: this.#group, deployment, failures: 0, alternatives: false };
  }

  /** True if that attempt could not be sent, as when the breaker is still open. */
  get isRepeatRefused(): boolean {
    return this.#repeated !== undefined && this.#skipped.has(this.#repeated);
  }

  /** Counts an attempt at the chosen deployment. */
  count(): void {
    this.#leftMs = this.#time.leftMs;
    this.#countInGroup(1);
  }

  failed(deployment: Deployment, failure: Failure): void {
    // If the call spent most of its time on a busy provider, report that rather than the deadline that cut its last attempt short.
    const wasPutOff = this.#last?.failure.busy === true && this.#leftMs < this.#halfMs;
    if (failure.kind === "deadline" && wasPutOff) return this.end();
    const count = this.#failures.get(deployment)?.count ?? 0;
    this.#failures.set(deployment, { last: failure, count: failure.busy ? count : count + 1 });
    this.#last = { deployment, failure };
    if (failure.busy) this.#countInGroup(-1);
    if (!failure.rule.fallback) this.#ended = true;
  }

  /** Reverts {@link count} for an attempt that was never sent. */
  uncount(): void {
    this.#countInGroup(-1);
  }

  /** Skips a deployment. The call returns to it only if it is merely cooling down, or if the call can wait in its queue. */
  pass(deployment: Deployment, why: SkipReason): void {
    this.#skipped.set(deployment, why);
  }

  /** Stops the call from trying any further deployment. */
  end(): void {
    this.#ended = true;
  }

  /**
   * Builds the error for the whole call, including each deployment's failure.
   * @param outageMs when to retry, if the reported failure is part of an outage
   */
  error(group: string, outageMs?: number): MeshError {
    const error = this.#error(group, outageMs);
    const all = this.#groups.flatMap(({ deployments }) => deployments);
    const pauses = all.flatMap((one) => (this.#isOnlyDelayed(one) && one.pause) || []);
    ModelPause.postpone(error, pauses, checkingLane(this.#time.work));
    return error;
  }

  #error(group: string, outageMs: number | undefined): MeshError {
    const told = this.failureToReport();
    if (told !== undefined) {
      const { deployment, failure } = told;
      const waitMs = failure.busy ? this.#waitMs(deployment, failure) : outageMs;
      const error = failure.toMeshError(deployment.id, this.#others(deployment), waitMs);
      return failure.rule.locks ? withFacts(error, { hostFaultMs: deployment.coolingMs }) : error;
    }
    const reasons = [...this.#skipped];
    // Prefer a deployment that recovers by itself: it says more about when to retry than one that an operator has to fix.
    const [first, why] = reasons.find(([, reason]) => reason !== "locked") ?? reasons[0] ?? [];
    const waits = reasons.map(([deployment, reason]) =>
      reason === "open" ? deployment.breaker.resetMs : deployment.coolingMs,
    );
    const list = reasons.map(([one, reason]) => {
      const troubled = one.locked || reason === "open" || reason === "cooling";
      const cause = troubled ? one.causeFor(this.request) : undefined;
      return `${one.id} is ${texts[reason]}${cause === undefined ? "" : ` (${cause.message})`}`;
    });
    const mend = why === "locked" ? this.#lockOf(first!)?.rule : undefined;
    const message = `No model of group ${group} can be asked: ${list.join(", ")}.`;
    const isDown = why === "cooling" && first!.gate.isOutage;
    const error = new MeshError(mend?.code ?? codes[why ?? "open"], message, {
      details: { group, retryAfterMs: Math.min(...waits), ...(isDown && { isDown }) },
      ...(mend === undefined ? {} : { retryable: mend.retryable }),
    });
    return mend ? withFacts(error, { hostFaultMs: Math.min(...waits) }) : error;
  }

  /** The failure to report: the last one, unless an earlier deployment's failure is retryable and the last is not. */
  failureToReport(): { deployment: Deployment; failure: Failure } | undefined {
    if (this.#last === undefined || this.#ended || this.#last.failure.rule.retryable)
      return this.#last;
    for (const [deployment, { last }] of this.#failures) {
      if (last.rule.retryable) return { deployment, failure: last };
    }
    return this.#last;
  }

  #others(told: Deployment): OtherFailure[] {
    const passed = [...this.#skipped.keys()].map((one) => [one.id, this.#lockOf(one)] as const);
    const failed = [...this.#failures].map(([{ id }, { last }]) => [id, last] as const);
    const reasons = new Map([...passed, ...failed]);
    reasons.delete(told.id);
    return [...reasons].flatMap(([model, failure]) =>
      failure === undefined
        ? []
        : [{ model, kind: failure.kind, message: failure.message }].concat(failure.finding(model)),
    );
  }

  #lockOf(deployment: Deployment): Failure | undefined {
    return deployment.locked ? deployment.causeFor(this.request) : undefined;
  }

  /** Time until the first busy deployment can be retried. */
  #waitMs(told: Deployment, { retryAfterMs = 0 }: Failure): number {
    const own = Math.max(retryAfterMs, Math.ceil(told.coolingMs));
    const others = this.#groups.flatMap(({ deployments }) => deployments);
    const waits = others.flatMap((one) =>
      one !== told && this.#isOnlyDelayed(one) ? [Math.ceil(one.coolingMs)] : [],
    );
    return Math.min(own, ...waits);
  }

  #countInGroup(by: number): void {
    const group = this.#group!;
    this.#asked.set(group, (this.#asked.get(group) ?? 0) + by);
  }

  #hasAttempts(group: Group): boolean {
    return (this.#asked.get(group) ?? 0) < group.attempts;
  }

  /** Orders a group's available deployments: first those that have not failed this call, then those worth a retry. */
  #choose(group: Group): Deployment[] {
    const able: Deployment[] = [];
    for (const deployment of group.deployments) {
      if (this.#skipped.has(deployment)) continue;
      const { unavailable } = deployment;
      if (unavailable === undefined) able.push(deployment);
      else this.#skipped.set(deployment, unavailable);
    }
    const fresh = able.filter((one) => !this.#failures.has(one));
    const again = able.filter((one) => this.#again(one));
    return [
      ...rank(group.strategy, fresh, this.#random),
      ...rank(group.strategy, again, this.#random),
    ];
  }

  /** Whether the deployment has failed this call and may be retried. */
  #again(deployment: Deployment): boolean {
    const last = this.#failures.get(deployment)?.last;
    return last !== undefined && (last.busy || last.rule.retry);
  }

  /** For a durable call that has no answer yet: the first deployment that was skipped only for lack of capacity. */
  #inLine(): NextDeployment | undefined {
    for (const [at, group] of this.#groups.entries()) {
      const [deployment] = rank(group.strategy, this.#saturated(group), this.#random);
      if (deployment === undefined) continue;
      this.#skipped.delete(deployment);
      this.#at = at;
      this.#group = group;
      return { group, deployment, failures: 0, alternatives: false };
    }
    return undefined;
  }

  /** The deployments of a model group that the call skipped for lack of capacity, and in whose queue it may wait. */
  #saturated(group: Group): Deployment[] {
    if (!this.#time.durable || !this.#hasAttempts(group)) return [];
    return group.deployments.filter((one) => {
      const why = this.#skipped.get(one);
      return why === "limited" || (why === "full" && one.spec.queue === undefined);
    });
  }

  /** The deployment whose cool-down ends first, if the call has time to wait for it. */
  #later(): NextDeployment | undefined {
    let soonest: { deployment: Deployment; group: Group } | undefined;
    for (const group of this.#groups) {
      if (!this.#hasAttempts(group)) continue;
      for (const deployment of group.deployments) {
        if (!this.#isOnlyDelayed(deployment)) continue;
        if (soonest && soonest.deployment.coolingMs <= deployment.coolingMs) continue;
        soonest = { deployment, group };
      }
    }
    if (soonest === undefined) return undefined;
    const { deployment, group } = soonest;
    // Leave a margin beyond the cool-down. Otherwise `PushbackGate` would reject the call at once, in a busy loop that starves timers.
    if (deployment.coolingMs + SHORTEST_WAIT_MS >= this.#time.waitMs) return undefined;
    for (const [one, why] of this.#skipped) if (why === "cooling") this.#skipped.delete(one);
    this.#at = 0; // if this attempt fails, all groups get another chance
    this.#group = group;
    return { group, deployment, failures: 0, alternatives: false };
  }

  /** Whether only a cool-down or a busy answer keeps this deployment from serving the call. */
  #isOnlyDelayed(deployment: Deployment): boolean {
    const passed = this.#skipped.get(deployment);
    if (passed !== undefined && passed !== "cooling") return false;
    const failure = this.#failures.get(deployment)?.last;
    return failure === undefined ? passed === "cooling" : failure.busy;
  }
}

const texts: Record<SkipReason, string> = {
  open: "blocked by its breaker",
  cooling: "cooling down",
  limited: "at its rate limit",
  locked: "unusable until an operator has fixed it, and tried again about once a minute",
  full: "asked too much already",
};
