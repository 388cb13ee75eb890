import type { Mesh, TaskReport } from "@plexus/mesh";
import type { Fact } from "./explanation.ts";
import { field, words, type Findings } from "./findings.ts";
import { reportOrNone } from "./subject.ts";

/** Adds the facts that the task streams store about a task. Resolves with the id of the task's trace. */
export async function ofTask(
  mesh: Mesh,
  task: TaskReport,
  found: Findings,
): Promise<string | undefined> {
  const { id, agent, capability, client, input, result, history } = task;
  const [origin, effects = []] = await Promise.all([
    mesh.tasks.origin(id, agent),
    found.read("What the task has recorded", () => mesh.tasks.effects(id, agent)),
  ]);
  const { handles } = task;
  const parent = handles ? undefined : origin?.parent;
  const above = parent ? await reportOrNone(mesh, parent).catch(() => undefined) : undefined;
  const during = above
    ? `, while it worked on a task of ${above.agent}.${above.capability}`
    : parent && `, while it handled message ${parent}`;
  const text = `Process ${client} submitted it to ${agent}.${capability}${during ?? ""}.`;
  if (handles) {
    for (const why of handles.ids ?? [handles.id])
      found.add("causes", { text: `It handles the event ${why} of the key ${handles.key}.`, why });
  } else found.add("causes", { text, at: task.submittedAt, why: above?.id });
  if ("input" in task) found.add("inputs", { text: "The task's input", value: input }, "task");
  found.reasons(field(input, "why"));
  const askedAgain = new Set(effects.flatMap(({ name, replaced }) => (replaced ? name : [])));
  for (const { name, value, at, replaced } of effects) {
    if (!replaced) found.effect(name, value, at);
    if (!askedAgain.has(name)) continue;
    const which = replaced ? "Replaced by a retry" : "After the retry";
    const answer = words(field(value, "text") || value);
    found.add("steps", { text: `${which}, "${name}" answered: ${answer}`, at, value });
  }
  found.reasons(field(result, "why"));
  found.attempts(history);
  if (task.unreadable) found.missing.add(`Its result cannot be read: ${task.unreadable}`);
  // Until the task has ended, prefer its run's outcome, which says more about its state.
  if (task.endedAt !== undefined || !found.has("outcome"))
    found.add("outcome", outcome(task), "end");
  return origin?.trace;
}

function outcome(task: TaskReport): Fact {
  const { state, instance, attempt, result, error, waitsFor, endedAt: at } = task;
  if (state === "completed") {
    const summary = field(result, "summary");
    const text =
      typeof summary === "string"
        ? words(summary)
        : `${instance} completed it in attempt ${attempt}${result === undefined ? "." : `: ${words(result, 200)}`}`;
    return { text, at, value: result };
  }
  if (error) {
    const how = state === "failed" ? "failed" : `was ${state}`;
    return { text: `It ${how}, ${error.code}: ${error.message}`, tone: "bad", at };
  }
  if (state === "working") return { text: `Nothing yet: ${instance} is working on it.` };
  return {
    text: `Nothing yet: it waits${waitsFor ? `. ${waitsFor.message}` : " in its queue."}`,
    tone: "warn",
  };
}
