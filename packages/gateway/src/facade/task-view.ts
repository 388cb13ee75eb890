import { isDeepStrictEqual } from "node:util";
import { MAX_TIMER_MS, fromWireError, settledWithin, toJson, type TaskState } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { publicError, type PublicError } from "../base/errors.ts";
import { questionsOf, type Question } from "./questions.ts";
import type { TaskRecord } from "./task-records.ts";

/** A task as its caller sees it. Times are milliseconds since the epoch. */
export interface TaskView extends Omit<TaskRecord, "owner"> {
  readonly state: TaskState;
  /** Present once it has ended for good. */
  readonly endedAt?: number;
  /** 0 to 1. */
  readonly progress?: number;
  readonly note?: string;
  readonly result?: unknown;
  readonly error?: PublicError;
  /** While it is `input_required` for a workflow: the first open one. */
  readonly question?: Question;
  /** All open ones. */
  readonly questions?: readonly Question[];
}

/** News of a running task can be lost, so a watcher also looks. */
const LOOK_MS = 5_000;
const SOON_MS = 100;

export async function viewOf(mesh: Mesh, record: TaskRecord): Promise<TaskView> {
  const { owner: _, ...known } = record;
  const handle = mesh.tasks.get(known.id, known);
  const status = await handle.status();
  const { state, endedAt, progress, note, error } = status;
  if (state === "input_required") {
    const questions = await questionsOf(mesh, status);
    if (questions === undefined) return { ...known, state, note: status.waitsFor!.message };
    // An answered task sleeps on while its workflow runs.
    return questions[0]
      ? { ...known, state, question: questions[0], questions }
      : { ...known, state: "working" };
  }
  // A task that only looks whether it has been answered still waits.
  const open = status.asked && (await questionsOf(mesh, status));
  if (open?.[0]) return { ...known, state: "input_required", question: open[0], questions: open };
  return {
    ...known,
    state: status.asked ? "working" : state,
    ...(endedAt !== undefined && { endedAt }),
    ...(progress !== undefined && { progress }),
    ...(note !== undefined && { note }),
    ...(error && { error: publicError(fromWireError(error)) }),
    ...(state === "completed" && { result: toJson(await handle.result()) ?? null }),
  };
}

/** No host answers for a task that ends while it is looked for, so its end cuts the look short. */
async function firstView(mesh: Mesh, record: TaskRecord): Promise<TaskView> {
  const seen = new AbortController();
  const ended = mesh.tasks
    .get(record.id, record)
    .result({ signal: seen.signal })
    .then(
      () => undefined,
      () => undefined,
    );
  try {
    return (await Promise.race([viewOf(mesh, record), ended])) ?? (await viewOf(mesh, record));
  } finally {
    seen.abort();
  }
}

/** The task as it is, then after each change, up to its end. */
export async function* viewsOf(
  mesh: Mesh,
  record: TaskRecord,
  signal: AbortSignal | undefined,
): AsyncGenerator<TaskView, void, void> {
  const { owner: _, ...known } = record;
  await using events = mesh.tasks
    .get(record.id, record)
    .events({ timeout: MAX_TIMER_MS, ...(signal && { signal }) });
  const listen = () => {
    const heard = events.next();
    heard.catch(() => undefined); // thrown where it is awaited, if the reader gets there
    return heard;
  };
  let next = listen();
  let view = await firstView(mesh, record);
  let waitMs = LOOK_MS;
  yield view;
  while (view.endedAt === undefined) {
    const before = view;
    const step = (await settledWithin(next, waitMs)) ? await next : undefined;
    if (step?.done) return; // it has ended, and an operator has tried it again at once
    const event = step?.value;
    if (event) next = listen();
    waitMs = event?.type === "retried" ? SOON_MS : Math.min(LOOK_MS, waitMs * 4);
    if (event?.type === "progress") {
      view = {
        ...known,
        state: "working",
        progress: event.fraction,
        ...(event.note !== undefined && { note: event.note }),
      };
    } else if (event?.type === "started" && view.state !== "input_required") {
      view = { ...view, state: "working" };
    } else view = await viewOf(mesh, record);
    if (!isDeepStrictEqual(view, before)) yield view;
  }
}

/** A task without what protocols keep with it. */
export function shownTask(view: TaskView): Omit<TaskView, "meta"> {
  const { meta: _, ...task } = view;
  return task;
}
