import {
  raceSignal,
  resolveDurability,
  resolveRetry,
  type Capability,
  type Caller,
  type ResolvedRetry,
  type RetryPolicy,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { HISTORY, RETRY, hasPatientCaller, isUnattended, parseHistory } from "./message.ts";
import type { TaskServices } from "./services.ts";
import { clearStatus, queuedStatus } from "./status.ts";

/** The most that the search for a reason delays a caller's `TIMEOUT`. */
const REASON_MS = 200;

type Task = Pick<StoredMessage, "header">;

/** Returns the submitter's retry policy, or the contract's if that is missing or invalid. */
export function policyOf(task: Task, ofContract: ResolvedRetry): ResolvedRetry {
  const header = task.header(RETRY);
  if (!header) return ofContract;
  return ifReadable(() => resolveRetry(JSON.parse(header) as RetryPolicy)) ?? ofContract;
}

/** Returns who may be waiting for a task's result. */
export function callerOf(task: Task): Caller {
  if (hasPatientCaller(task)) return "patient-work";
  return isUnattended(task) ? "nobody" : "submitter";
}

/** True if a submitted task waits out an outage, because of its policy or of its submitter. */
export function waitsOutOutages(task: Task, ofContract: ResolvedRetry): boolean {
  const { waitMs, statesAttempts } = policyOf(task, ofContract);
  return waitMs === undefined ? !statesAttempts && hasPatientCaller(task) : waitMs > 0;
}

/** True if a task's policy states neither `wait` nor `attempts`, so that its submitter decides. */
export function leavesWaitOpen(
  own: RetryPolicy | undefined,
  durable: NonNullable<Capability["durable"]>,
): boolean {
  const { waitMs, statesAttempts } = own ? resolveRetry(own) : resolveDurability(durable).retry;
  return waitMs === undefined && !statesAttempts;
}

/** Explains to a caller that its task waits for an absent agent. Empty if that is not known. */
export async function absentAgentOf({ store, runtime }: TaskServices, id: string): Promise<string> {
  if (!runtime.link.connected) return "";
  const explain = async (): Promise<string> => {
    const queued = await store.queued(id);
    const last = parseHistory(queued?.header(HISTORY)).at(-1);
    if (!queued || last?.code !== "NO_AGENT" || !last.postponed) return "";
    const status = { ...queuedStatus(queued, undefined), waitsFor: last };
    const { waitsFor } = await clearStatus(runtime.personalKeys, status);
    return ` It waits for an agent that has no host, and would fail instead with retry: { wait: 0 }. ${waitsFor?.message}`;
  };
  return raceSignal(explain(), AbortSignal.timeout(REASON_MS)).catch(() => "");
}
