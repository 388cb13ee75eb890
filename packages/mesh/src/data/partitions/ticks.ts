import { getOrInsert } from "@plexus/core";

const TICK_MS = 100;

const tickers = new WeakMap<object, { listeners: Set<() => void>; timer: NodeJS.Timeout }>();

/**
 * Calls `listener` every 100 ms until the returned function is called. The listeners of one connection share a timer, because waking an
 * idle process costs more than a tick does.
 */
export function onTick(connection: object, listener: () => void): () => void {
  const ticker = getOrInsert(tickers, connection, () => {
    const listeners = new Set<() => void>();
    const timer = setInterval(() => {
      for (const one of listeners) one();
    }, TICK_MS);
    return { listeners, timer };
  });
  ticker.listeners.add(listener);
  return () => {
    if (!ticker.listeners.delete(listener) || ticker.listeners.size > 0) return;
    clearInterval(ticker.timer);
    tickers.delete(connection);
  };
}
