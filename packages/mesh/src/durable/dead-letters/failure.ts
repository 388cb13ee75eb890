import { stackOf, withRootCause, type MeshError } from "@plexus/core";
import { encryptText } from "../../runtime/encrypted-task.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";
import {
  HISTORY,
  MESSAGE,
  ORIGIN,
  REASON,
  STACK,
  formatHistory,
  type FailedAttempt,
} from "../tasks/message.ts";
import type { PersonalKey } from "../../base/personal-key.ts";
import type { TaskServices } from "../tasks/services.ts";

/** The execution that has failed. */
interface FailedRun {
  readonly owner: { readonly services: TaskServices };
  readonly delivered: { readonly data: Uint8Array };
  /** The encryption key of the person whom the task is about. */
  readonly key: PersonalKey | undefined;
}

const MAX_STACK = 4_000;
/** The bytes reserved for a task's history and other headers. */
const OTHER_HEADERS = 6_500;

/** Returns an error's message and root cause for a header, encrypted if the task is about a person. */
export function wordsOf({ key }: FailedRun, error: MeshError): string {
  const words = withRootCause(error);
  return key ? encryptText(key, words) : words;
}

/** Builds the header with a failed attempt's stack and causes, shortened to fit into the task's message. */
export function stackHeader(run: FailedRun, error: MeshError): Record<string, string> {
  const { key, owner, delivered } = run;
  const room = owner.services.runtime.link.maxPayload - delivered.data.length - OTHER_HEADERS;
  for (let most = MAX_STACK; most >= 250; most /= 2) {
    const stack = stackOf(error, most);
    if (stack === undefined) break;
    const header = JSON.stringify(key ? encryptText(key, stack) : stack);
    if (Buffer.byteLength(header) <= room) return { [STACK]: header };
  }
  return {};
}

/**
 * Stores the dead letter of any kind of work. Rejects with `CONFLICT` if it is stored already.
 * @param origin the subject on which a retry queues the work
 */
export function storeLetter(
  run: FailedRun,
  origin: string,
  error: MeshError,
  history: readonly FailedAttempt[],
  kept: Record<string, string>,
): Promise<unknown> {
  const { js, runtime } = run.owner.services;
  const { agent, capability, id } = addressOf(origin);
  const headers = {
    [REASON]: error.code,
    [MESSAGE]: history.at(-1)!.message,
    ...stackHeader(run, error),
    [HISTORY]: formatHistory(history),
    [ORIGIN]: origin,
    ...kept,
  };
  const subject = runtime.subjects.dead(agent, capability, id);
  return js.publish(subject, run.delivered.data, { headers, expect: { sequence: 0 } });
}
