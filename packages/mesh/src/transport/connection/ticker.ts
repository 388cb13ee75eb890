/** Calls `listener` at each tick, until the returned function is called. */
type OnTick = (connection: object, listener: () => void) => () => void;

/**
 * Makes a periodic tick for which the listeners of one connection share a timer. Waking an idle
 * process costs more than a tick does, and listeners that wake together can share a request.
 * @param options `ref` lets the timer keep the process alive
 */
export function ticker(everyMs: number, options: { readonly ref?: boolean } = {}): OnTick {
  const timers = new WeakMap<object, { listeners: Set<() => void>; timer: NodeJS.Timeout }>();
  return (connection, listener) => {
    const shared = timers.getOrInsertComputed(connection, () => {
      const listeners = new Set<() => void>();
      const timer = setInterval(() => {
        for (const one of listeners) one();
      }, everyMs);
      return { listeners, timer: options.ref ? timer : timer.unref() };
    });
    shared.listeners.add(listener);
    return () => {
      if (!shared.listeners.delete(listener) || shared.listeners.size > 0) return;
      clearInterval(shared.timer);
      timers.delete(connection);
    };
  };
}
