import { explain } from "../../base/schema-issues.ts";
import {
  MeshError,
  conductOf,
  silence,
  toMs,
  type Capability,
  type Duration,
  type ErrorCode,
  type Leeway,
  validate,
} from "@plexus/core";
import type { InstanceChoice } from "./instance-choice.ts";
import type { Peer } from "../../runtime/directory.ts";
import type { RequestMetrics } from "../../base/metrics/metrics.ts";
import type { Budget } from "../../runtime/message-chains.ts";
import type { Runtime } from "../../runtime/runtime.ts";

/** Options of one call. */
export interface CallOptions {
  /**
   * The call's total time limit, capped by the calling handler's deadline. Default: the capability's timeout, or else 30 s, which is
   * extended while the called handler waits for a model.
   */
  readonly timeout?: Duration;
  /** Give up on one instance after this long and try another; only for idempotent capabilities. */
  readonly attemptTimeout?: Duration;
  /** Cancels the call and its handler. */
  readonly signal?: AbortSignal;
  /** A routing key. `consistentHash` placement sends equal keys to the same instance, and a canary keeps them on one version. */
  readonly key?: string;
  /** Ignore the deadline and cancellation of the handler this call is made from, and begin a chain of its own. Default false. */
  readonly detached?: boolean;
  /** Limits on everything that this call causes. */
  readonly budget?: Budget;
  /** @internal The most ms to which a default deadline may be extended. */
  readonly longestMs?: number;
  /** @internal For a call by name: true if the capability is idempotent or read-only. */
  readonly isHarmless?: boolean;
  /** @internal For a durable capability: the wait for its task, also in a call by name. With false, the call is direct. */
  readonly asTask?: false | { readonly timeout?: Duration | undefined };
  /** @internal For a sender by name that has the contract: the result of `typeWithUnknownFields`. */
  readonly contentType?: string | undefined;
}

const MAX_FAILED = 3; // the most instances that may fail one call through their own fault

/** One capability of one contract, as this process calls it. */
export interface Route {
  readonly runtime: Runtime;
  readonly agent: string;
  readonly name: string;
  readonly capability: Capability;
  readonly choice: InstanceChoice;
  readonly metrics: RequestMetrics;
  readonly subjects: WeakMap<Peer, string>;
  readonly timeoutMs: number;
  readonly leeway: Leeway;
}

/** The time a call may take by its capability's contract. */
export function routeTimeoutMs(capability: Capability): number {
  return capability.timeout === undefined ? silence.ms : toMs(capability.timeout);
}

/** The time one call may take in all. */
export function timeoutMs(route: Route, { timeout }: CallOptions): number {
  return timeout === undefined ? route.timeoutMs : toMs(timeout);
}

/** True if the call or its contract sets a timeout. Such a timeout is never extended. */
export function isBounded({ capability }: Route, { timeout }: CallOptions): boolean {
  return timeout !== undefined || capability.timeout !== undefined;
}

/** True if a call that failed through its instance's fault should be retried on another instance. */
export function mayDoBetter(
  { capability, choice, leeway }: Route,
  tried: ReadonlySet<Peer> | undefined,
  key: string | undefined,
  failed: Peer,
  code: ErrorCode,
): boolean {
  if (capability.idempotent !== true || conductOf(code) !== "fault") return false;
  return (
    (tried?.size ?? 0) < MAX_FAILED - 1 &&
    choice.remains(new Set(tried).add(failed), key) &&
    leeway.repeat()
  );
}

/** Parses an answer by the contract. Throws `INVALID_OUTPUT`. */
export function checkOutput(route: Route, value: unknown): unknown {
  const result = validate(route.capability.output, value);
  if (result.success) return result.data;
  throw new MeshError(
    "INVALID_OUTPUT",
    `${route.agent}.${route.name} answered outside its contract: ${explain(result.error)}`,
    { details: result.error.issues },
  );
}

/** The error for an answer that cannot be decoded. */
export function badAnswer(route: Route, cause: unknown): MeshError {
  return new MeshError("INVALID_OUTPUT", `${route.agent}.${route.name}: ${String(cause)}`, {
    cause,
  });
}
