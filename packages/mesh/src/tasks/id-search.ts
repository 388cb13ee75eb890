import { isNoStream } from "../nats/jetstream/error.ts";
import type { TaskServices } from "./services.ts";

/** The ids that `matches` of all tasks that the broker keeps. Reads no task, only the names of subjects. */
export async function searchIds(
  { js, store, runtime: { subjects } }: TaskServices,
  matches: (id: string) => boolean,
): Promise<string[]> {
  // In the order in which a task passes them: one that ends meanwhile is not overlooked.
  const places = [
    [store.tasks, subjects.task("*", "*", "*", "*", "*")],
    [store.results, subjects.done("*")],
    [store.dead, subjects.dead("*", "*", "*")],
  ] as const;
  const found = new Set<string>();
  for (const [stream, pattern] of places) {
    try {
      for (const subject of await js.subjects(stream, pattern)) {
        const id = subject.slice(subject.lastIndexOf(".") + 1);
        if (matches(id)) found.add(id);
      }
    } catch (error) {
      if (!isNoStream(error)) throw error;
    }
  }
  return [...found];
}
