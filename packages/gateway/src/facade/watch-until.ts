import { onAbort } from "@plexus/core";
import type { Caller } from "./caller.ts";
import type { TaskView } from "./task-view.ts";

export type Signals = readonly (AbortSignal | undefined)[];

/** Watches a task. Returns without an error when one of the signals fires or after `ms`. */
export function watchUntil(
  caller: Caller,
  task: string | TaskView,
  signals: Signals,
  ms?: number,
): AsyncGenerator<TaskView> {
  return readUntil((signal) => caller.tasks.watch(task, { signal }), signals, ms);
}

/** Waits until a task ends or asks a question. If a signal fires or `ms` passes first, returns the task as it is then. */
export async function waitForTask(
  caller: Caller,
  known: TaskView,
  signals: Signals,
  ms: number,
): Promise<TaskView> {
  let view = known;
  for await (view of watchUntil(caller, known, signals, ms)) {
    if (view.state === "input_required") break;
  }
  return view;
}

/** Reads a source. Returns without an error when one of the signals fires or after `ms`. */
export async function* readUntil<T>(
  source: (signal: AbortSignal) => AsyncIterable<T>,
  signals: Signals,
  ms?: number,
): AsyncGenerator<T> {
  const ending = new AbortController();
  const end = () => ending.abort();
  const stops = signals.map((one) => onAbort(one, end));
  const timer = ms === undefined ? undefined : setTimeout(end, ms);
  try {
    yield* source(ending.signal);
  } catch (error) {
    if (!ending.signal.aborted) throw error;
  } finally {
    clearTimeout(timer);
    for (const stop of stops) stop();
    end();
  }
}
