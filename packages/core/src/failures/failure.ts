import type { Outage, UnsafeCall } from "../outages/failure-facts.ts";
import type { StatedWait } from "../resilience/pushback.ts";

/**
 * The reason for a postponement. `provider` stands for an open breaker or an outage, `host` for an
 * agent without a host, `store` for a full store, and `capacity` for any other temporary refusal.
 */
export type WaitReason =
  | "provider"
  | "rate-limit"
  | "broker"
  | "host"
  | "store"
  | "budget"
  | "halt"
  | "loop"
  | "answer"
  | "capacity";

interface AnyFailure {
  /** False if the error says that another attempt cannot help, or is not safe. */
  readonly isRetryable: boolean;
  /** `stated` begins or confirms an outage, and `unclear` may belong to one. */
  readonly evidence?: "stated" | "unclear" | undefined;
}

/** A failure for which no work waits. */
interface OwnFailure extends AnyFailure {
  readonly kind: "final" | "bug";
}

/** A failure that time may cure. */
export interface PassingFailure extends AnyFailure {
  readonly kind:
    | "unclear"
    | "stray"
    | "outage"
    | "failed-trial"
    | "lone-failure"
    | "refusal"
    | "shortage"
    | "tool-wait"
    | "mesh-paused"
    | "budget"
    | "question"
    | "loop";
  readonly reason: WaitReason;
  /** The pause that was asked for, in ms. */
  readonly afterMs?: number | undefined;
  /** True if the work has a turn at the end of that pause, as at the limit of a `breaker()`. */
  readonly isExact?: boolean;
  /** The outage of another service that is behind the failure. */
  readonly outage?: Outage | undefined;
  /** The `wait` of the tool that has failed, which replaces that of the work. */
  readonly step?: StatedWait | undefined;
  /** When the budget renews, in ms since the epoch. */
  readonly renewsAt?: number | undefined;
  /** True if a host has vanished while it executed a command of the work. */
  readonly isHostLost?: boolean;
  /** The call that has failed, if another execution would repeat it and that is not safe. */
  readonly unsafeCall?: UnsafeCall | undefined;
}

/** An error, classified by what has happened. The table in `decide.ts` describes each kind. */
export type Failure = OwnFailure | PassingFailure;
