import { toMeshError } from "@plexus/core";
import { ignoring } from "../../../base/expected-errors.ts";
import {
  clearLetter,
  describeLetter,
  type DeadLetterReport,
} from "../../dead-letters/dead-letter.ts";
import type { DeadLetters } from "../../dead-letters/dead-letters.ts";
import type { TaskHandle } from "../handle.ts";
import type { TaskServices } from "../services.ts";
import type { TaskStatus } from "../status.ts";
import { noTask } from "../watch.ts";
import { ofLetter } from "./task-digest.ts";
import { inWords } from "../../../runtime/encrypted-task.ts";
import { HISTORY, parseHistory } from "../message.ts";

/** Everything that the broker stores about a task. The input is available while the task is queued, running or a dead letter. */
export interface TaskReport
  extends TaskStatus, Pick<DeadLetterReport, "input" | "history" | "stack" | "about"> {
  readonly result?: unknown;
  /** The reason why the result cannot be read, for example because the person it is about was forgotten. */
  readonly unreadable?: string;
  readonly dead?: true;
}

/** Builds the full report of a task. Rejects with `NO_TASK`. */
export async function reportOn(
  task: TaskHandle,
  letters: DeadLetters,
  servicesOf: (agent: string) => TaskServices,
): Promise<TaskReport> {
  const status = await task.status().catch(ignoring("NO_TASK"));
  const isOpen = status !== undefined && status.endedAt === undefined;
  const letter = isOpen ? undefined : await letters.get(task.id).catch(ignoring("NO_TASK"));
  if (letter?.about !== undefined) return { ...ofLetter(letter), ...contentsOf(letter) };
  if (status?.state === "completed") {
    const outcome = await task.result({ timeout: "10s" }).then(
      (result) => ({ result }),
      (error: unknown) => ({ unreadable: toMeshError(error).message }),
    );
    return { ...status, history: await historyOf(status, servicesOf), ...outcome };
  }
  if (isOpen) {
    const services = servicesOf(status.agent);
    const queued = await services.store.queued(task.id);
    // A dead letter has the same format as a queued message, so the same reader works for both.
    const read = queued && (await clearLetter(services, describeLetter(queued)));
    return { ...status, ...contentsOf(read) };
  }
  if (letter) return { ...ofLetter(letter), ...status, ...contentsOf(letter) };
  if (status) return { ...status, history: await historyOf(status, servicesOf) };
  throw noTask(task.id);
}

/** The failed attempts before the one that has ended a task. */
async function historyOf(
  { id, agent, attempt, handles }: TaskStatus,
  servicesOf: (agent: string) => TaskServices,
) {
  if (attempt === 1 && !handles) return [];
  const { store, runtime } = servicesOf(agent);
  const history = parseHistory((await store.result(id))?.header(HISTORY));
  return Promise.all(history.map((one) => inWords(runtime.personalKeys, agent, one)));
}

function contentsOf(letter: DeadLetterReport | undefined) {
  const { history = [], readable, input, submittedAt, stack } = letter ?? {};
  return {
    history,
    ...(readable && { input }),
    ...(submittedAt && { submittedAt }),
    ...(stack && { stack }),
  };
}
