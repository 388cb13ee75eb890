import { MeshError, ofOperation } from "../base/errors.ts";
import { isPlainObject } from "../base/objects.ts";
import { outageOf } from "../outages/outage.ts";
import { decisiveError, detailsOf, statedWaitOf } from "../resilience/pushback.ts";

/** JetStream's error number for a full stream. Plexus's own checks of capacity use it too. */
export const STREAM_FULL = 10_077;
/** JetStream's error numbers for an account or a server whose storage is used up. */
export const STORAGE_FULL: ReadonlySet<unknown> = new Set([10_002, 10_023, 10_028, 10_047]);

/** Tells whether an error reports an agent without a host, or a full store. */
export function shortageOf(error: MeshError): "host" | "store" | undefined {
  const cause = decisiveError(error);
  if (hasEnded(error) || hasEnded(cause)) return undefined;
  const { code, retryable, details } = cause;
  const { instance, stops, hostLost } = detailsOf(cause);
  // An agent can return, but a particular instance cannot.
  if (code === "NO_AGENT" && retryable && !instance) return "host";
  if (code === "TIMEOUT" && hostLost) return "host";
  if (code !== "LIMIT_EXCEEDED") return undefined;
  if (stops) return "host"; // a limit of the broker stops the agent's hosts
  return details === STREAM_FULL || STORAGE_FULL.has(details) ? "store" : undefined;
}

/** Returns a failed task's error for its caller, who must not wait for the same cause again. */
export function asResultOf(task: string, error: MeshError): MeshError {
  const { code, message, retryable, cause, details } = error;
  const marked = (kept?: object) =>
    ofOperation(new MeshError(code, message, { retryable, cause, details: { ...kept, task } }));
  if (statedWaitOf(error) || shortageOf(error) || detailsOf(error)["broker"]) return marked();
  const takesMark = details === undefined || isPlainObject(details);
  return takesMark && outageOf(error) ? marked(details) : error;
}

/** True for the error of a task or run that has failed for good, which no wait changes. */
function hasEnded(error: MeshError): boolean {
  const { task, run } = detailsOf(error);
  return (task ?? run) !== undefined;
}
