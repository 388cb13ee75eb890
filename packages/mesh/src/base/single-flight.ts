import { oneAtATime } from "@plexus/core";

/** Wraps `work` so that only one call runs at a time. Callers that arrive during a run share that run's outcome. */
export function singleFlight<T>(work: () => Promise<T>): () => Promise<T> {
  let running: Promise<T> | undefined;
  return () => (running ??= work().finally(() => (running = undefined)));
}

/** Like {@link singleFlight}, for callers that need a run that starts after their call. Those that arrive during a run share the next. */
export function nextFlight<T>(work: () => Promise<T>): () => Promise<T> {
  const inTurn = oneAtATime();
  let next: Promise<T> | undefined;
  return () =>
    (next ??= inTurn(() => {
      next = undefined;
      return work();
    }));
}
