import { DEFAULT_TENANT } from "@plexus/core";
import {
  assertCanFetch,
  assertCanPublish,
} from "../../../transport/connection/permission-probe.ts";
import { laneName } from "../../../transport/tasks/task-lane.ts";
import type { TaskServices } from "../services.ts";

const UNUSED = "none"; // no task has this id

/** Checks the worker's permissions at startup. A worker that cannot record outcomes would execute its tasks again and again. */
export async function assertCanWork(
  { runtime, store }: TaskServices,
  agent: string,
  [capability = UNUSED]: Iterable<string>,
): Promise<void> {
  const { link, subjects } = runtime;
  const tenant = DEFAULT_TENANT;
  const consumer = laneName({ agent, capability, priority: "normal", tenant });
  await assertCanFetch(link, [{ stream: store.tasks, consumer }], true);
  await assertCanPublish(link, [
    subjects.done(UNUSED),
    subjects.effect(UNUSED, UNUSED),
    subjects.dead(agent, capability, UNUSED),
    subjects.task(agent, capability, "retry", tenant, UNUSED),
    `${link.api}.STREAM.MSG.GET.${store.results}`, // to check whether a task already has a result
  ]);
}
