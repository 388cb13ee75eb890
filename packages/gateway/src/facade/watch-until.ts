import { onAbort } from "@plexus/core";
import type { Caller } from "./caller.ts";
import type { TaskView } from "./task-view.ts";

/** Watches a task, and ends quietly when one of the signals fires or the time is over. */
export async function* watchUntil(
  caller: Caller,
  id: string,
  signals: readonly (AbortSignal | undefined)[],
  ms?: number,
): AsyncGenerator<TaskView> {
  const ending = new AbortController();
  const end = () => ending.abort();
  const stops = signals.map((one) => onAbort(one, end));
  const timer = ms === undefined ? undefined : setTimeout(end, ms);
  try {
    yield* caller.tasks.watch(id, { signal: ending.signal });
  } catch (error) {
    if (!ending.signal.aborted) throw error;
  } finally {
    clearTimeout(timer);
    for (const stop of stops) stop();
    end();
  }
}
