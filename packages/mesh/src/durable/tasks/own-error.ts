import { MeshError, asOwnFailure, keyBucket, type Envelope } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { PersonalKey } from "../../base/personal-key.ts";
import { unlessForgotten } from "../../runtime/personal-keys.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { deadlineOf } from "./message.ts";
import type { TaskServices } from "./services.ts";

/** A call inherits the task's deadline, and the callee's clock may reach it a little earlier. */
const DEADLINE_SKEW_MS = 100;

interface FailedRun {
  readonly owner: { readonly services: TaskServices; readonly agent: string };
  readonly envelope: Envelope;
  readonly delivered: Pick<StoredMessage, "header">;
  readonly key: PersonalKey | undefined;
  readonly canceled: MeshError | undefined;
}

/**
 * Returns the error to record for a task whose handler has thrown. Readers learn from it whether
 * the task was canceled, forgotten or late, so the task's own state has to agree.
 */
export async function ownError(run: FailedRun, error: MeshError): Promise<MeshError> {
  const { owner, envelope, key } = run;
  const { services } = owner;
  if (run.canceled) return error;
  if (error.code === "FORGOTTEN" && key) {
    // The lookup cancels the execution if its own person is forgotten.
    const bucket = keyBucket("agent", owner.agent);
    await unlessForgotten(services.runtime.personalKeys.reread(bucket, key.token));
  }
  const deadlineMs = deadlineOf(envelope, run.delivered, services.store.clock);
  if (isLate(error) && deadlineMs - nowMs() > DEADLINE_SKEW_MS) {
    const { code, message, cause, retryable, stack } = error;
    const early = new MeshError(code, message, { cause, retryable, details: { late: false } });
    return Object.assign(early, { stack });
  }
  const failure = asOwnFailure(error);
  if (failure === error || error.code !== "CANCELED") return failure;
  // A child may report the task's cancellation before this host hears of it.
  const result = await services.retryUntilDecided(() => services.store.result(envelope.id));
  return result ? error : failure;
}

/** True if a task failed because its own deadline passed. Any other timeout has details. */
export function isLate(error: { code: string; retryable?: boolean; details?: unknown }): boolean {
  const { code, retryable, details } = error;
  if (details !== undefined) return false;
  return code === "DEADLINE_EXCEEDED" || (code === "TIMEOUT" && !retryable);
}
