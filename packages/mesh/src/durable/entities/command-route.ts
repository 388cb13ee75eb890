import type { Duration } from "@plexus/core";
import type { z } from "zod";
import type { RequestMetrics } from "../../base/metrics/metrics.ts";
import type { Runtime } from "../../runtime/runtime.ts";

/** Options of one direct command. */
export interface CommandOptions {
  /** The command's idempotency key: a repeat with the same id is not executed, and returns the recorded outcome. Default: a new id. */
  readonly id?: string;
  /** Accepts the outcome recorded for `id` even if its input was different. By default, a different input is refused with `CONFLICT`. */
  readonly anyInput?: boolean;
  /** @internal See `SentCommand`. */
  readonly isStated?: boolean;
  /** @internal Tells the owner of a thread which requests belong to one call. */
  readonly ticket?: number | undefined;
  /** @internal Whether the caller's time is up, so that it will not resend the command under its ticket. */
  readonly isLastTry?: () => boolean;
  /** @internal Called while the owner fetches a large input, or waits for room for it. Returns how many ms to wait from now on. */
  readonly onPull?: () => number;
  /**
   * The total time to wait, at most the calling handler's remaining time. Default: the command's timeout, or else 30 s, which is extended
   * while the command's handler waits for a model.
   */
  readonly timeout?: Duration;
  readonly signal?: AbortSignal;
  /** @internal The longest time, in ms, to which the default timeout may be extended. */
  readonly longestMs?: number;
  /** @internal For a sender by name that has the contract: the result of `typeWithUnknownFields`. */
  readonly contentType?: string | undefined;
}

/** The destination of a command, and the schema of its output. */
export interface EntityRoute {
  readonly runtime: Runtime;
  readonly entity: string;
  readonly name: string;
  readonly output: z.ZodType;
  readonly metrics: RequestMetrics;
  /** The command's timeout in the contract, if it has one. */
  readonly timeoutMs: number | undefined;
  /** True if a client of Plexus chooses the ids, which may then differ in each execution. */
  readonly makesOwnIds: boolean;
  /** True if the command's id is stored only when the sender's execution ends, which may fail. */
  readonly isIdUnstored?: boolean;
  /** Called if the owner answers that the command has emitted nothing. */
  readonly onRead?: () => void;
}
