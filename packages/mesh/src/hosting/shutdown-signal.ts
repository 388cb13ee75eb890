/** Signals within this time count as one, because the terminal and a parent such as `npm run` may both deliver the same Ctrl-C. */
const SAME_PRESS_MS = 500;

/**
 * Resolves with the first SIGINT or SIGTERM, so that a script can end by leaving its scope and everything it opened
 * with `await using` drains. A second signal ends the process at once.
 *
 * @example
 * ```ts
 * import { connect, shutdownSignal } from "plexus";
 *
 * await using mesh = await connect();
 * // Host agents here.
 * await shutdownSignal();
 * ```
 */
export function shutdownSignal(): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    const signals = ["SIGINT", "SIGTERM"] as const;
    const stop = (): void => {
      for (const name of signals) process.removeListener(name, listener);
    };
    const listener = (signal: NodeJS.Signals): void => {
      setTimeout(stop, SAME_PRESS_MS).unref();
      resolve(signal);
    };
    for (const name of signals) process.on(name, listener);
  });
}
