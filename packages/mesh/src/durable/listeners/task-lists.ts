import { addressOf } from "../../transport/tasks/task-lane.ts";
import type { TaskServices } from "../tasks/services.ts";

/** Lists the subjects of a capability's queued messages. A task that is being moved has two. */
export function queuedSubjects(tasks: TaskServices, agent: string, capability: string) {
  const { js, store, runtime } = tasks;
  return js.subjects(store.tasks, runtime.subjects.task(agent, capability, "*", "*", "*"));
}

/** Lists a capability's queued tasks: the subject of each, by its id. */
export async function queuedTasks(tasks: TaskServices, agent: string, capability: string) {
  const subjects = await queuedSubjects(tasks, agent, capability);
  return new Map(subjects.map((one) => [addressOf(one).id, one]));
}

/** Lists the ids of a capability's dead letters. Both names may be `*`. */
export async function deadTasks(tasks: TaskServices, agent: string, capability: string) {
  const { js, store, runtime } = tasks;
  const filter = runtime.subjects.dead(agent, capability, ">");
  const idAt = filter.split(".").length - 1;
  const subjects = await js.subjects(store.dead, filter);
  return new Set(subjects.map((one) => one.split(".")[idAt]!));
}
