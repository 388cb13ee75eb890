import { sleep } from "../base/abort.ts";
import { backoffMs } from "./retry.ts";

/** When and how {@link retrying} tries again. Attempts are counted from 1. */
interface RetryRules {
  /** Whether this error is worth another attempt. Default: every error is. */
  readonly when?: (error: unknown) => boolean;
  /** The pause after a failed attempt: milliseconds, a back-off, or a function that waits. */
  readonly pause: number | Parameters<typeof backoffMs>[0] | ((attempt: number) => Promise<void>);
  /** The maximum number of attempts. Default: no limit. */
  readonly attempts?: number;
  /** A failure this long after the start is the last. Default: no limit. */
  readonly forMs?: number;
  /** Ends a pause of milliseconds or of a back-off, and rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Called before each pause. */
  readonly onRetry?: (error: unknown, attempt: number) => void;
}

/** Runs `work` until it succeeds. Rejects with its last error once the rules allow no retry. */
export async function retrying<T>(work: () => Promise<T>, rules: RetryRules): Promise<T> {
  const { when, pause, attempts = Infinity, forMs = Infinity, signal, onRetry } = rules;
  const untilMs = performance.now() + forMs;
  for (let attempt = 1; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (when && !when(error)) throw error;
      if (attempt >= attempts || performance.now() >= untilMs) throw error;
      onRetry?.(error, attempt);
    }
    if (typeof pause === "function") await pause(attempt);
    else await sleep(typeof pause === "number" ? pause : backoffMs(pause, attempt), signal);
  }
}
