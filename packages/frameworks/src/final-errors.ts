import {
  asOwnFailure,
  currentWork,
  failureFacts,
  isMeshError,
  mayRetry,
  outageOf,
  waitReasonOf,
  withFacts,
} from "@plexus/core";

/** The base classes of the errors of the AI SDK, OpenAI's SDK, Mastra and LangGraph. A bundler may put underscores before a name. */
const FRAMEWORK_ERROR = /^_*(?:AISDKError|AgentsError|MastraBaseError|BaseLangGraphError)\d*$/;

/** Request timeout, conflict and rate limit: the statuses below 500 that providers' clients retry. */
const RETRIED_STATUSES = new Set([408, 409, 429]);
const MAX_DEPTH = 10;

/** Classifies a model call's error by its HTTP status, as transient or as a refusal that a retry would not fix. */
export function noteModelFailure(error: unknown): void {
  if (!(error instanceof Object)) return;
  const { statusCode, status = statusCode } = error as { statusCode?: unknown; status?: unknown };
  const isTransient = typeof status !== "number" || status >= 500 || RETRIED_STATUSES.has(status);
  withFacts(error, { modelCall: isTransient ? "transient" : "refused" });
}

/**
 * Whether the framework itself raised the error, or a provider refused the request. False for a Plexus error, a transient provider failure,
 * and an error that user code threw through the framework, such as from a LangGraph node.
 */
export function isAgentsOwn(error: unknown): boolean {
  let isOwn = false;
  for (let [at, depth] = [error, 0]; at instanceof Object && depth < MAX_DEPTH; depth++) {
    const { modelCall } = failureFacts(at);
    if (isMeshError(at) || modelCall === "transient") return false;
    isOwn ||= modelCall === "refused" || isOfFramework(at);
    const { cause, error: inner, lastError } = at as Record<string, unknown>;
    at = cause ?? inner ?? lastError;
  }
  return isOwn;
}

function isOfFramework(error: object): boolean {
  const parent = Object.getPrototypeOf(error) as object | null;
  return (
    parent !== null && (FRAMEWORK_ERROR.test(parent.constructor.name) || isOfFramework(parent))
  );
}

/** Marks a framework's error as not retryable by default. Without Plexus, nothing would retry that run either. */
export function markFinal<T>(error: T): T {
  return withFacts(error, { isFinal: true });
}

/** The default retry condition of a hosted agent: the same as for any node, except that errors marked as final are not retried. */
export function mayRetryAgent(error: unknown): boolean {
  if (isMeshError(error) && waitReasonOf(error) === "store") return true;
  if (failureFacts(error).isFinal) return false;
  // A called agent's failure is not retried, but its outage is this run's outage too.
  if (outageOf(error)?.received && currentWork().onWait.outlastsOutages) return true;
  return mayRetry(asOwnFailure(error));
}
