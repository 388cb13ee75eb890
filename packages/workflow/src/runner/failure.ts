import { MeshError, failureFacts, fromWireError, canceledError, withFacts } from "@plexus/core";
import { originalError } from "./node-error.ts";
import type { RunState } from "../model/run.ts";
import type { OutageNotice } from "./run-outage.ts";

/** True for the error that a run failed with, as opposed to an error that only prevented the run from continuing. */
export function isFailure(error: unknown): error is MeshError {
  return failureFacts(error).isOfFailedRun === true;
}

/** The error that a failed or canceled run rejects with. Adds the thread, run and step, and keeps the original cause if it is local. */
export function failure(
  thread: string,
  { error, run, step, uncompensated }: RunState,
  { advice, ...notice }: OutageNotice = {},
): MeshError {
  const recorded = error ?? { code: "AGENT_FAILED", message: "unknown", retryable: false };
  const { code, message, retryable, details, cause } =
    originalError(recorded) ?? fromWireError(recorded);
  // The error of an inner run may name an outage that only this run's node could wait for.
  const {
    outage: _,
    unclear: __,
    ...own
  }: { outage?: unknown; unclear?: unknown } = (typeof details === "object" && details) || {};
  const reported = new MeshError(code, advice ? `${message} ${advice}` : message, {
    cause,
    retryable,
    details: {
      thread,
      run,
      step,
      ...(uncompensated.length > 0 ? { uncompensated } : {}),
      ...own,
      ...notice,
    },
  });
  return withFacts(reported, { isOfOperation: true, isOfFailedRun: true });
}

/** The error with which a run aborts the nodes that it no longer needs. */
export function abortReason({ error }: RunState): MeshError {
  return canceledError(error?.message ?? "The run has ended.");
}
