import { MeshError, isMeshError, quote, raceSignal, ulidToHex } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Explanation } from "./explanation.ts";
import { Findings } from "./findings.ts";
import { ofModels } from "./of-models.ts";
import { ofQuestions } from "./of-questions.ts";
import { ofRequest } from "./of-request.ts";
import { ofRun } from "./of-run.ts";
import { ofTask } from "./of-task.ts";
import { ofTrace } from "./of-trace.ts";
import { ofVotes } from "./of-votes.ts";
import { findSubject } from "./subject.ts";

export type { Explanation };

/**
 * Explains what led to a task or a run, from all the mesh's records. Rejects with `NO_TASK`, or with `UNAUTHORIZED` if the role may not
 * read those records.
 * @param id a task's id or key, an event's id, a thread, or the id of a run or trace
 */
export async function explain(
  mesh: Mesh,
  id: string,
  options: { readonly graph?: string | undefined; readonly signal?: AbortSignal } = {},
): Promise<Explanation> {
  if (id.trim() === "") throw new MeshError("INVALID_INPUT", "The id to explain is empty.");
  return raceSignal(gather(mesh, id, options.graph, options.signal), options.signal);
}

async function gather(
  mesh: Mesh,
  id: string,
  graph: string | undefined,
  signal?: AbortSignal,
): Promise<Explanation> {
  const found = new Findings();
  const { task, place, event } = await findSubject(mesh, id, graph, found, signal).catch(
    (error: unknown) => {
      if (!isMeshError(error, "NO_TASK") || !found.denied.has("Tasks")) throw error;
      const text = `${quote(id)} is in nothing that this user may read.`;
      throw new MeshError("UNAUTHORIZED", [text, ...found.missing].join(" "));
    },
  );
  const start = task ? { task: task.id, agent: task.agent } : event;
  const tree =
    start && (await found.read("Its request", () => ofRequest(mesh, start, found, { signal })));
  const { request, focus } = tree ?? {};
  const asked = request?.steps.find(({ isAsked }) => isAsked);
  if (event) {
    const missing = [...found.missing];
    if (!asked)
      throw new MeshError("NO_TASK", [`No event ${quote(id)} can be read.`, ...missing].join(" "));
    return { id, subject: `Event on ${asked.name}`, state: "stored", request, parts: [], missing };
  }
  if (asked?.input !== undefined)
    found.add("inputs", { text: "The task's input", value: asked.input }, "task");
  const run = place && (await found.read("Its run", () => ofRun(mesh, place, found)));
  const traceId = task && (await ofTask(mesh, task, found));
  const trace = await found.read("Traces", async () => {
    const kept = await mesh.traces.get(task?.id ?? run?.trace ?? run?.run ?? id);
    if (!kept) {
      const logs = traceId ? ` Its log lines have the trace id ${traceId}.` : "";
      found.missing.add(
        `The calls around it: its trace was not sampled, or is no longer kept. PLEXUS_TRACES=1 records all.${logs}`,
      );
    }
    return kept;
  });
  const below = trace ? ofTrace(trace, { task: task?.id, run: run?.run }, found) : [];
  const reach = {
    task: task?.id,
    run: place && run && { ...place, ...run },
    trace: trace?.id ?? traceId,
    root: task !== undefined && traceId === ulidToHex(task.id),
    below,
  };
  await Promise.all([
    found.read("Model calls", () => ofModels(mesh, reach, found)),
    found.read("Votes", () => ofVotes(mesh, reach, found)),
    task && found.read("Questions to people", () => ofQuestions(mesh, task.id, focus, found)),
  ]);
  if (task && !found.has("inputs")) {
    found.missing.add(
      "Its input: the broker drops it when a task ends. With PLEXUS_TRACES_CONTENT=1 a sampled trace keeps it, unless it is protected.",
    );
  }
  const subject = [
    task && `Task of ${task.agent}.${task.capability}`,
    place && `${task ? "with a run" : "Run"} of the graph ${place.graph}`,
  ];
  return {
    id,
    subject: subject.filter(Boolean).join(", "),
    state: (task?.endedAt === undefined ? (run ?? task) : task)?.state ?? "unknown",
    task: task?.id,
    graph: place?.graph,
    thread: place?.thread,
    trace: trace?.id,
    request,
    parts: found.parts,
    missing: [...found.missing],
  };
}
