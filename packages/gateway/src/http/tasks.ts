import { MeshError } from "@plexus/core";
import { z } from "zod";
import { logged } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import { shownTask, type TaskView } from "../facade/task-view.ts";
import { waitForTask, watchUntil } from "../facade/watch-until.ts";
import type { Edge, Exchange } from "../server/edge.ts";
import {
  EventStream,
  LAST_EVENT,
  errorFrame,
  frame,
  stopsReader,
  wantsEvents,
} from "../server/event-stream.ts";
import { SENT, sendJson, signalOf } from "../server/exchange.ts";
import { bodyAs, preferences, wholeNumber } from "./request.ts";

export const Answer = z.strictObject({
  answer: z.unknown().refine((value) => value !== undefined, "expected the answer"),
  question: z.string().optional().describe("The id of the question. Default: the first open one."),
});

export function mountTasks(edge: Edge): void {
  const { app } = edge;
  app.get("/tasks", async (c) => {
    const caller = await edge.caller(c);
    const { limit, cursor } = c.req.query();
    const { tasks, next } = await caller.tasks.list({ limit: wholeNumber("limit", limit), cursor });
    return sendJson(c, 200, { tasks: tasks.map(shownTask), next });
  });
  app.get("/tasks/:id", async (c) => {
    const caller = await edge.caller(c);
    return sendTask(edge, c, caller, await caller.tasks.get(c.req.param("id")), 200);
  });
  app.post("/tasks/:id/cancel", async (c) => {
    const { tasks } = await edge.caller(c);
    const id = c.req.param("id");
    const canceled = await tasks.cancel(id);
    const task = await tasks.get(id);
    if (canceled || task.state === "canceled") return sendJson(c, 200, shownTask(task));
    throw new MeshError("CONFLICT", `Task ${id} has ended before: it is ${task.state}.`, {
      retryable: false,
    });
  });
  app.post("/tasks/:id/answer", async (c) => {
    const caller = await edge.caller(c);
    const { answer, question } = bodyAs(c, Answer);
    const id = c.req.param("id");
    await caller.tasks.answer(id, answer, question);
    return sendTask(edge, c, caller, await caller.tasks.get(id), 200);
  });
}

/** Responds with a task as the request prefers: at once, after the task ends or asks a question, or as a stream of events. */
export async function sendTask(
  edge: Edge,
  c: Exchange,
  caller: Caller,
  known: TaskView,
  status: number,
): Promise<Response> {
  const ends = [signalOf(c), edge.closing];
  if (wantsEvents(c)) {
    if (stopsReader(c)) return SENT;
    const frames = async function* () {
      for await (const task of watchUntil(caller, known, ends)) {
        const id = task.endedAt === undefined ? undefined : LAST_EVENT;
        yield frame(JSON.stringify(shownTask(task)), "task", id);
      }
    };
    await new EventStream(c).pour(frames(), (error) => errorFrame(logged(error, edge.mesh.log)));
    return SENT;
  }
  const { waitMs } = preferences(c);
  let task = known;
  if (waitMs !== undefined && task.endedAt === undefined) {
    task = await waitForTask(caller, known, ends, Math.min(waitMs, edge.settings.limits.call));
  }
  return sendJson(c, status, shownTask(task));
}
