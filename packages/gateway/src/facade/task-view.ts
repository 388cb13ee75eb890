import { isDeepStrictEqual } from "node:util";
import { MAX_TIMER_MS, fromWireError, settledWithin, toJson, type TaskState } from "@plexus/core";
import type { TaskHandle } from "@plexus/mesh";
import { publicError, type PublicError } from "../base/errors.ts";
import type { Authorizer } from "./authorizer.ts";
import { questionsOf, type Question } from "./questions.ts";
import type { TaskRecord } from "./task-records.ts";

/** A task as its caller sees it. Times are milliseconds since the epoch. */
export interface TaskView extends Omit<TaskRecord, "owner"> {
  readonly state: TaskState;
  /** Set once the task has ended for good. */
  readonly endedAt?: number;
  /** The fraction of the work that is done, from 0 to 1. */
  readonly progress?: number;
  readonly note?: string;
  readonly result?: unknown;
  readonly error?: PublicError;
  /** The first open question for the caller, while a workflow's task is `input_required`. */
  readonly question?: Question;
  /** All open questions for the caller. Empty if the task waits only for staff. */
  readonly questions?: readonly Question[];
}

/** A watcher also polls at this interval, because the events of a running task can be lost. */
const LOOK_MS = 5_000;
const SOON_MS = 100;
const FOR_STAFF = "The task waits for an answer from staff.";

export async function viewOf(authorizer: Authorizer, record: TaskRecord): Promise<TaskView> {
  const { owner: _, ...known } = record;
  const { status, output } = await authorizer.shared.mesh.tasks.get(known.id, known).outcome!();
  const { state, endedAt, progress, note, error } = status;
  // A task that has woken only to check for an answer is still waiting for input.
  const hasAsked = state === "input_required" || status.asked !== undefined;
  const open = hasAsked ? await questionsOf(authorizer, status) : undefined;
  if (open?.waits) {
    const questions = open.own.map(({ question }) => question);
    const first = questions[0] ? { question: questions[0] } : { note: FOR_STAFF };
    return { ...known, state: "input_required", ...first, questions };
  }
  // After an answer, the task keeps its waiting state while its workflow runs.
  if (state === "input_required")
    return open
      ? { ...known, state: "working" }
      : { ...known, state, note: FOR_STAFF, questions: [] };
  return {
    ...known,
    state: status.asked ? "working" : state,
    ...(endedAt !== undefined && { endedAt }),
    ...(progress !== undefined && { progress }),
    ...(note !== undefined && { note }),
    ...(error && { error: publicError(fromWireError(error), known.id) }),
    ...(state === "completed" && { result: toJson(output) ?? null }),
  };
}

/** Reads a task's first view. No host answers a status request for a task that ends meanwhile, so the end triggers a fresh read. */
async function firstView(authorizer: Authorizer, record: TaskRecord): Promise<TaskView> {
  const seen = new AbortController();
  const ended = authorizer.shared.mesh.tasks
    .get(record.id, record)
    .result({ signal: seen.signal })
    .then(
      () => undefined,
      () => undefined,
    );
  try {
    return (
      (await Promise.race([viewOf(authorizer, record), ended])) ??
      (await viewOf(authorizer, record))
    );
  } finally {
    seen.abort();
  }
}

/**
 * Yields the task's current view, then each change until the task ends.
 * @param submitted the handle of a task that this request has just submitted, which gets its events without a read
 */
export async function* viewsOf(
  authorizer: Authorizer,
  record: TaskRecord,
  signal: AbortSignal | undefined,
  submitted?: TaskHandle,
): AsyncGenerator<TaskView, void, void> {
  const { owner: _, ...known } = record;
  const handle = submitted ?? authorizer.shared.mesh.tasks.get(record.id, record);
  await using events = handle.events({ timeout: MAX_TIMER_MS, ...(signal && { signal }) });
  const listen = () => {
    const heard = events.next();
    heard.catch(() => undefined); // the rejection is thrown later, if the loop awaits this promise
    return heard;
  };
  let next = listen();
  // If a new task's first event is its start or its end, no event that matters was missed.
  const first = submitted && (await settledWithin(next, SOON_MS)) ? (await next).value : undefined;
  let view: TaskView =
    first?.type === "started" || first?.type === "finished"
      ? { ...known, state: "submitted" }
      : await firstView(authorizer, record);
  let waitMs = LOOK_MS;
  yield view;
  while (view.endedAt === undefined) {
    const before = view;
    const step = (await settledWithin(next, waitMs)) ? await next : undefined;
    if (step?.done) return; // the task ended, and an operator retried it at once
    const event = step?.value;
    if (event) next = listen();
    waitMs = event?.type === "retried" ? SOON_MS : Math.min(LOOK_MS, waitMs * 4);
    const isAsking = view.state === "input_required";
    if (event?.type === "progress" && !isAsking) {
      view = {
        ...known,
        state: "working",
        progress: event.fraction,
        ...(event.note !== undefined && { note: event.note }),
      };
    } else if (event?.type === "started" && !isAsking) {
      view = { ...view, state: "working" };
    } else view = await viewOf(authorizer, record);
    if (!isDeepStrictEqual(view, before)) yield view;
  }
}

/** A task without the `meta` that protocols store with it. */
export function shownTask(view: TaskView): Omit<TaskView, "meta"> {
  const { meta: _, ...task } = view;
  return task;
}
