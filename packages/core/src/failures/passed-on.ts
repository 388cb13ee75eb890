import { MeshError, isOfOperation } from "../base/errors.ts";
import { detailsOf } from "../resilience/pushback.ts";

/**
 * True if an operation was cut short, as by a signal or a drain, so that another attempt can help.
 * False if a task, run or question was canceled, because a retry could start it again.
 */
export function isInterruption(error: MeshError): boolean {
  if (error.code !== "CANCELED" || !isOfOperation(error)) return false;
  const { canceledTask, flow, run, question } = detailsOf(error);
  return [canceledTask, flow, run, question].every((name) => name === undefined);
}

/**
 * Returns the error with which a task or node fails when its code has thrown this. Readers
 * take `CANCELED`, `INPUT_REQUIRED` and `DOUBTFUL_EFFECT` for the state of the work itself,
 * so these become the cause of an `AGENT_FAILED` if they are about an operation.
 */
export function asOwnFailure<Thrown>(thrown: Thrown): Thrown | MeshError {
  if (!isOfOperation(thrown)) return thrown;
  const { code, message } = thrown;
  if (code !== "CANCELED" && code !== "INPUT_REQUIRED" && code !== "DOUBTFUL_EFFECT") return thrown;
  return new MeshError("AGENT_FAILED", `An operation has ended with ${code}: ${message}`, {
    cause: thrown,
    retryable: thrown.retryable || isInterruption(thrown),
  });
}
