import { addressOf } from "../../transport/stores/task-lane.ts";
import type { TaskServices } from "../tasks/services.ts";

/** Lists a capability's queued tasks: the subject of each, by its id. */
export async function queuedTasks(tasks: TaskServices, agent: string, capability: string) {
  const { js, store, runtime } = tasks;
  const all = runtime.subjects.task(agent, capability, "*", "*", "*");
  return new Map((await js.subjects(store.tasks, all)).map((one) => [addressOf(one).id, one]));
}

/** Lists the ids of a capability's dead letters. */
export async function deadTasks(tasks: TaskServices, agent: string, capability: string) {
  const { js, store, runtime } = tasks;
  const prefix = runtime.subjects.dead(agent, capability, "");
  const subjects = await js.subjects(store.dead, `${prefix}>`);
  return new Set(subjects.map((one) => one.slice(prefix.length).split(".")[0]!));
}
