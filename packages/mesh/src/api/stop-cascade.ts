import { mapConcurrently } from "@plexus/core";
import { ifReadable, ignoring } from "../base/expected-errors.ts";
import type { TaskServices } from "../durable/tasks/services.ts";
import { orderStop } from "../runtime/halts/requests.ts";
import { readEnvelope } from "../runtime/stored-envelope.ts";
import type { Session } from "../session.ts";
import { noneWithoutStream } from "../transport/jetstream/error.ts";
import { addressOf, type TaskAddress } from "../transport/tasks/task-lane.ts";

const AT_ONCE = 8;

/** Stops a cascade. `outdated` lists the listening agents with hosts that ignore the order. */
export async function stopCascade(session: Session, cascade: string) {
  const { directory } = session.requireOpen();
  await orderStop(session, cascade);
  // A host ends a task only when it gets it, and a postponed task would block its key until then.
  // A task that this role may not cancel is left to its host.
  await mapConcurrently(await session.tasks.inAllStreams(stoppedTasks), AT_ONCE, ({ id, agent }) =>
    session.tasks.open(id, agent).cancel().catch(ignoring("NO_TASK", "UNAUTHORIZED")),
  );
  const outdated = [...directory.peers()]
    .filter(({ info }) => info.listens && !info.features?.includes("cascades"))
    .map(({ info }) => info.agent);
  return { stopped: cascade, outdated: [...new Set(outdated)] };
}

async function stoppedTasks({ js, store, runtime }: TaskServices): Promise<TaskAddress[]> {
  const all = runtime.subjects.task("*", "*", "*", "*", "*");
  const subjects = (await noneWithoutStream(js.subjects(store.tasks, all))) ?? [];
  const stopped = [];
  for await (const page of js.lastPages(store.tasks, subjects)) {
    for (const task of page) {
      if (runtime.halts.stopCascade(ifReadable(() => readEnvelope(task.data))))
        stopped.push(addressOf(task.subject));
    }
  }
  return stopped;
}
