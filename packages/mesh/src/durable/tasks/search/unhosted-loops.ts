import { readLineage } from "@plexus/core";
import { ifReadable } from "../../../base/expected-errors.ts";
import type { PausedLoop } from "../../../runtime/message-chains.ts";
import { readEnvelope } from "../../../runtime/stored-envelope.ts";
import { noneWithoutStream } from "../../../transport/jetstream/error.ts";
import { addressOf } from "../../../transport/tasks/task-lane.ts";
import { HISTORY, parseHistory } from "../message.ts";
import type { TaskServices } from "../services.ts";

/** The console repeats the search every few seconds, and an outage may postpone many tasks. */
const MAX_READ = 1_000;

/** Finds the paused loops in the postponed tasks of agents that have no host to report them. */
export async function unhostedLoops(
  { js, store, runtime }: TaskServices,
  hosted: ReadonlySet<string>,
): Promise<PausedLoop[]> {
  const postponed = runtime.subjects.task("*", "*", "retry", "*", "*");
  const all = (await noneWithoutStream(js.subjects(store.tasks, postponed))) ?? [];
  const subjects = all.filter((one) => !hosted.has(addressOf(one).agent)).slice(0, MAX_READ);
  const found: PausedLoop[] = [];
  for await (const page of js.lastPages(store.tasks, subjects)) {
    for (const task of page) {
      const lineage = ifReadable(() => readEnvelope(task.data).lineage);
      if (typeof lineage !== "object") continue;
      const last = parseHistory(task.header(HISTORY)).at(-1);
      const loop = runtime.chains.loops.pausedAt(readLineage(lineage), last);
      if (loop) found.push(loop);
    }
  }
  return found;
}
