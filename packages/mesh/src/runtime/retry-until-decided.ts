import { MeshError, backoffMs, isMeshError, isTransient, settledWithin } from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import { asDecided } from "../transport/jetstream/conditions.ts";
import { isUndecided } from "../transport/jetstream/error.ts";
import type { Runtime } from "./runtime.ts";
import type { Logger } from "../base/log.ts";

const BACKOFF = { firstMs: 100, maxMs: 1_500 }; // short, so that a caller who starts to wait learns of a broker refusal within 2 s
/**
 * The longest wait for recreating streams. After losing a broker, a cluster may take longer to describe a stream than to elect its leader.
 */
const REOPEN_MS = 1_000;

/** The options of {@link retryUntilDecided}: when to stop retrying, and how to recover between attempts. */
export interface WriteRetryOptions {
  /** The deadline in monotonic ms. Default: none. */
  readonly untilMs?: number;
  readonly closed: () => boolean;
  /**
   * If given, refusals are reported here and retried, because an operator can change limits and permissions. Use this for writes that
   * record something that has already happened. Default: the first refusal ends the retries.
   */
  readonly refused?: ((error: MeshError) => void) | undefined;
  /** Recreates the streams that the broker may have lost. */
  readonly reopen?: (() => Promise<unknown>) | undefined;
}

/**
 * Retries a write, across disconnections, until the broker accepts or refuses it. The write must be idempotent. Rejects with the refusal,
 * most often `CONFLICT`, or with the last failure once the deadline has passed.
 */
export async function retryUntilDecided<T>(
  runtime: Runtime,
  write: () => Promise<T>,
  { untilMs = Infinity, closed, refused, reopen }: WriteRetryOptions,
): Promise<T> {
  let logged = false;
  for (let attempt = 1; ; attempt++) {
    try {
      return await write();
    } catch (error) {
      const { refusal } = runtime.link;
      if (refusal && untilMs < Infinity) throw refusal;
      const insists = refused !== undefined && isRefusal(error);
      if (insists) {
        if (!logged) {
          runtime.log.error({ err: error }, "the broker refuses to record what has happened");
        }
        logged = true;
        refused(error);
      }
      const pause = backoffMs(BACKOFF, attempt);
      if (!(insists || isTransientWriteError(error)) || closed() || nowMs() + pause >= untilMs)
        throw asDecided(error);
      await untilConnected(runtime, pause);
      if (closed()) throw closedError();
      // If the connection is up but no stream accepted the write, the broker may have lost the stream. Without a connection, reopening
      // would only time out.
      if (!runtime.link.connected || !isMeshError(error, "NOT_CONNECTED")) continue;
      if (reopen) await tryReopen(reopen);
    }
  }
}

/** Calls `reopen`, waits at most `REOPEN_MS` for it, and ignores its failure. */
export async function tryReopen(reopen: () => Promise<unknown>): Promise<void> {
  await settledWithin(reopen(), REOPEN_MS);
}

/** True for an error that persists until an operator changes a limit or a permission. */
export function isRefusal(error: unknown): error is MeshError {
  return isMeshError(error, "LIMIT_EXCEEDED") || isMeshError(error, "UNAUTHORIZED");
}

/** True for a transient error, after which the same write may succeed. */
export function isTransientWriteError(error: unknown): error is MeshError {
  return isTransient(error, "OVERLOADED") || isUndecided(error);
}

/** Settles like `request`, or rejects with `NOT_CONNECTED` after a reconnection, when the answer can no longer arrive. */
export function unlessReconnected<T>(runtime: Runtime, request: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const forget = runtime.whenConnected(() =>
      reject(new MeshError("NOT_CONNECTED", "The connection broke before the broker answered.")),
    );
    request.finally(forget).then(resolve, reject);
  });
}

/** Waits for `ms`. If the connection is down, the wait ends early when it comes back. */
export function untilConnected(runtime: Runtime, ms: number): Promise<void> {
  return new Promise<void>((resolve) => {
    const timer = setTimeout(() => {
      forget?.();
      resolve();
    }, ms);
    const forget = runtime.link.connected
      ? undefined
      : runtime.whenConnected(() => {
          clearTimeout(timer);
          resolve();
        });
  });
}

/** Like {@link untilConnected}, but then throws the broker's refusal if it does not let this process reconnect. */
export async function untilAdmitted(runtime: Runtime, ms: number): Promise<void> {
  await untilConnected(runtime, ms);
  if (runtime.link.refusal) throw runtime.link.refusal;
}

/** The error for a write or retry on a closed connection. */
export function closedError(): MeshError {
  return new MeshError("NOT_CONNECTED", "This connection to the mesh is closed.");
}

const WARN_PERIOD_MS = 60_000;
const warned = new WeakMap<Logger, Map<string, number>>();

/** Logs a failure of background work at debug level. A failure that needs an operator is a warning, at most once a minute. */
export function logBackgroundFailure(
  log: Logger,
  about: Record<string, unknown> & { err: unknown },
  text: string,
): void {
  const times = warned.get(log) ?? new Map<string, number>();
  if (!isRefusal(about.err) || nowMs() < (times.get(text) ?? 0)) return log.debug(about, text);
  warned.set(log, times.set(text, nowMs() + WARN_PERIOD_MS));
  log.warn(about, text);
}
