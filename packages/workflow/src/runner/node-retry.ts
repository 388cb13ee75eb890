import {
  MeshError,
  asOwnFailure,
  endsAllWork,
  inheritUnsafeCall,
  isPostponement,
  isUnclear,
  mayRetry,
  nextAttempt,
  outageOf,
  patienceOf,
  resolveRetry,
  waitReasonOf,
  type Caller,
  type NextAttempt,
} from "@plexus/core";
import type { NodePlan } from "../model/plan.ts";
import type { RunState, Task } from "../model/run.ts";

/** A node whose attempt has failed. */
interface FailedNode {
  readonly task: Task;
  readonly policy: NodePlan["retry"];
  readonly caller: Caller;
  readonly progressedAt: number | undefined;
  /** True if the node has not run, so that its own `when` has no say. */
  readonly isCheck?: boolean;
}

/** The retry policy of a node that has none. It only sets the pauses of a node that is postponed. */
const ONE_ATTEMPT = { ...resolveRetry(), attempts: 1 };

/** Returns the node's next attempt, or undefined if it has failed for good. Throws what `when` throws. */
export function nextOfNode(
  node: FailedNode,
  thrown: unknown,
  error: MeshError,
  environment: { readonly now: number; readonly random: () => number },
): NextAttempt | undefined {
  const { task, policy, caller } = node;
  const isRepeated = node.isCheck || mayRepeat(node, thrown, error);
  if (!isRepeated && !mayBeOutlasted(node, error)) return undefined;
  const { attempt, before = 0, refusedSince: since = environment.now } = task;
  const failed = {
    error,
    accident: isRepeated || mayRetry(thrown),
    attempt: attempt - before,
    history: [{ ...task, postponed: attempt - 1, since }],
    progressedAt: node.progressedAt,
    patience: patienceOf(caller, policy ?? ONE_ATTEMPT),
  };
  return nextAttempt(failed, environment);
}

/** The kind of caller that waits for the nodes of a run that belongs to a task. */
export function callerOfTask({ run, patient, noWait }: RunState): Caller {
  if (noWait === run) return "no-wait-task";
  return patient === run ? "patient-work" : "submitter";
}

/** The error of a node that has failed for good. The work around it must not wait for its tool or its call again. */
export function finalError(error: MeshError): MeshError {
  const { code, message, cause } = error;
  if (!isPostponement(error) && !endsAllWork(error)) return error;
  return inheritUnsafeCall(new MeshError(code, message, { cause, retryable: false }), error);
}

function mayRepeat({ policy, caller }: FailedNode, thrown: unknown, error: MeshError): boolean {
  if (isPostponement(error)) return true; // a tool's `wait` holds in any node
  if (policy && policy.when !== mayRetry) return policy.when(thrown);
  const isUrgent = caller === "request" || caller === "fallback";
  if (!isUrgent && waitReasonOf(error) !== undefined) return true;
  // A halted agent has not run the request, so any node can wait for it.
  return policy ? mayRetry(asOwnFailure(thrown)) : error.code === "HALTED";
}

/** True for what may be another service's outage, unless the node's own `when` has refused it. */
function mayBeOutlasted({ policy, caller }: FailedNode, error: MeshError): boolean {
  const isPatient = caller === "nobody" || caller === "patient-work";
  const isOfService = outageOf(error) !== undefined || isUnclear(error);
  return (policy ? policy.when === mayRetry : isPatient) && isOfService;
}
