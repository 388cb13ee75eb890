/** Wraps `work` so that only one call runs at a time. Callers that arrive during a run share that run's outcome. */
export function singleFlight<T>(work: () => Promise<T>): () => Promise<T> {
  let running: Promise<T> | undefined;
  return () => (running ??= work().finally(() => (running = undefined)));
}
