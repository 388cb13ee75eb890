import {
  TaskState,
  type ListTasksRequest,
  type ListTasksResponse,
  type StreamResponse,
  type Task,
} from "@a2a-js/sdk";
import {
  RequestMalformedError,
  TaskNotCancelableError,
  UnsupportedOperationError,
} from "@a2a-js/sdk/errors";
import { Refusal } from "../base/errors.ts";
import type { TaskView } from "../facade/task-view.ts";
import { waitForTask, watchUntil } from "../facade/watch-until.ts";
import { contextOf, taskEvent, taskOf, updatesOf } from "./events.ts";
import { endsOf, ownTask, type RequestContext } from "./request-context.ts";

const MAX_PAGE = 100;

/** Waits until a task ends or asks a question. If the gateway can wait no longer, returns the task's current state. */
export async function awaitTask(context: RequestContext, known: TaskView): Promise<Task> {
  const { caller, edge } = context;
  return taskOf(await waitForTask(caller, known, endsOf(context), edge.settings.limits.call));
}

/** Yields the task, then its changes. */
export async function* followTask(
  context: RequestContext,
  known: TaskView,
  upTo: "question" | "end",
): AsyncGenerator<StreamResponse> {
  yield taskEvent(known);
  // End the stream for a finished task, except in A2A 0.3, where only a status update can mark the last event.
  if (known.endedAt !== undefined && !context.legacy) return;
  for await (const view of watchUntil(context.caller, known, endsOf(context))) {
    yield* updatesOf(view);
    if (view.endedAt !== undefined || (upTo === "question" && view.state === "input_required"))
      return;
  }
  throw interruption(known.id);
}

/** The error that ends a task's stream when the gateway closes. */
export function interruption(id: string): Refusal {
  const text = `This stream ends, and task ${id} goes on. Subscribe to it again.`;
  return new Refusal(503, "OVERLOADED", text);
}

export async function* subscribeToTask(
  context: RequestContext,
  id: string,
): AsyncGenerator<StreamResponse> {
  const view = await ownTask(context, id);
  if (view.endedAt !== undefined && !context.legacy)
    throw new UnsupportedOperationError(`Task ${id} has ended. GetTask tells how.`);
  yield* followTask(context, view, context.legacy ? "question" : "end");
}

export async function cancelTask(context: RequestContext, id: string): Promise<Task> {
  const { agent, capability, createdAt, meta, ...before } = await ownTask(context, id);
  if (before.state !== "canceled" && !(await context.caller.tasks.cancel(id)))
    throw new TaskNotCancelableError(`Task ${id} has ended.`);
  return taskOf({
    id,
    agent,
    capability,
    createdAt,
    meta,
    state: "canceled",
    endedAt: before.endedAt ?? Date.now(),
  });
}

/** Finds the tasks of one page, with their artifacts. */
type Pager = (
  context: RequestContext,
  wanted: { limit: number; cursor: string | undefined; contextId: string | undefined },
) => Promise<{ tasks: Task[]; next: string | undefined }>;

const pageOfAgent: Pager = async ({ caller, agent }, { contextId, ...page }) => {
  const { tasks, next } = await caller.tasks.list({
    ...page,
    matches: (one) => one.agent === agent && (!contextId || contextOf(one) === contextId),
  });
  return { tasks: tasks.map(taskOf), next };
};

export async function listTasks(
  context: RequestContext,
  request: ListTasksRequest,
  pageOf = pageOfAgent,
): Promise<ListTasksResponse> {
  const {
    pageSize = 50,
    pageToken,
    contextId,
    status,
    statusTimestampAfter,
    includeArtifacts,
  } = request;
  const after = statusTimestampAfter ? Date.parse(statusTimestampAfter) : 0;
  if (!(pageSize >= 1 && pageSize <= MAX_PAGE))
    throw new RequestMalformedError(`pageSize must be 1 to ${MAX_PAGE}.`);
  if (Number.isNaN(after))
    throw new RequestMalformedError("statusTimestampAfter must be a time of ISO 8601.");
  if (status === TaskState.UNRECOGNIZED)
    throw new RequestMalformedError('status must be a state such as "TASK_STATE_WORKING".');
  const page = await pageOf(context, {
    limit: pageSize,
    cursor: pageToken || undefined,
    contextId: contextId || undefined,
  });
  const tasks = page.tasks
    .map((one) => (includeArtifacts ? one : Object.assign(one, { artifacts: [] })))
    .filter(
      (one) =>
        (!status || one.status!.state === status) && Date.parse(one.status!.timestamp!) >= after,
    );
  // `totalSize` is a lower bound, because an exact total would read all the caller's tasks for each page.
  return {
    tasks,
    pageSize,
    nextPageToken: page.next ?? "",
    totalSize: tasks.length + (page.next ? 1 : 0),
  };
}
