import type { Envelope } from "@plexus/core";
import { ifReadable } from "../../../base/expected-errors.ts";
import { readEnvelope } from "../../../runtime/stored-envelope.ts";
import { noneWithoutStream } from "../../../transport/jetstream/error.ts";
import { addressOf, type TaskAddress } from "../../../transport/tasks/task-lane.ts";
import type { TaskServices } from "../services.ts";

/** Reads all tasks that wait or run, and returns those of which `pick` says something. */
export async function queuedTasks<T extends object>(
  { js, store, runtime }: TaskServices,
  pick: (task: Envelope) => T | undefined,
): Promise<(T & TaskAddress)[]> {
  const all = runtime.subjects.task("*", "*", "*", "*", "*");
  const subjects = (await noneWithoutStream(js.subjects(store.tasks, all))) ?? [];
  const picked = [];
  for await (const page of js.lastPages(store.tasks, subjects)) {
    for (const { data, subject } of page) {
      const found = ifReadable(() => pick(readEnvelope(data)));
      if (found) picked.push({ ...found, ...addressOf(subject) });
    }
  }
  return picked;
}
