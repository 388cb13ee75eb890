import { MeshError, canceledError, onAbort, toTimerMs } from "@plexus/core";
import { Lifetime } from "../../base/lifetime.ts";
import type { DeadlineOptions } from "../../runtime/deadline.ts";
import type { JournalContext } from "./context.ts";
import type { ProjectionProgress } from "./projection.ts";
import type { AnyEvent, EventSource, SourceContract } from "./event-source.ts";

/** An optional callback that receives the progress of a projection's build. */
export type OnProgress = ((progress: ProjectionProgress) => void) | undefined;

/** A `ProjectionSpec` with its types erased and its defaults applied, plus its source and services. */
export interface ResolvedProjection {
  readonly journals: JournalContext;
  readonly source: EventSource;
  readonly contract: SourceContract;
  readonly name: string;
  readonly version: number;
  /** Identifies the code of `on` and `initial`. */
  readonly folds: string;
  readonly on: Readonly<Record<string, ((state: unknown, event: never) => unknown) | undefined>>;
  initial(): unknown;
}

interface Waiter {
  readonly sequence: number;
  /** True if the caller only waits for the projection to catch up with the stored events, and not for a specific event. */
  readonly catchesUp: boolean;
  resolve(): void;
  reject(error: MeshError): void;
}

const DEFAULT_WAIT_MS = 30_000;

/** Base class of memory and bucket projections. It folds events, tracks callers that wait for a sequence, and handles stopping. */
export abstract class RunningProjection {
  abstract readonly state: unknown;
  readonly #spec: ResolvedProjection;
  readonly #waiting = new Set<Waiter>();
  readonly #life = new Lifetime();
  readonly caughtUp = this.#life.caughtUp;
  readonly ended = this.#life.ended;
  #reached = 0;
  #failure: MeshError | undefined;

  constructor(spec: ResolvedProjection) {
    this.#spec = spec;
  }

  async waitFor(sequence: number, { timeout, signal }: DeadlineOptions = {}): Promise<unknown> {
    const timeoutMs = timeout === undefined ? DEFAULT_WAIT_MS : toTimerMs(timeout);
    await this.reached(sequence, timeoutMs, signal);
    return this.state;
  }

  stop(): Promise<void> {
    return this.#end(canceledError("The projection has ended."));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Ends all reading and folding. */
  protected abstract release(): Promise<void>;

  protected get spec(): ResolvedProjection {
    return this.#spec;
  }

  protected get stopped(): boolean {
    return this.#life.isStopping;
  }

  /** Adds a record's events to a state. Throws `AGENT_FAILED` if a handler threw. */
  protected fold(state: unknown, events: readonly AnyEvent[], report: ProgressReport): unknown {
    const { source, on, name } = this.#spec;
    let next = state;
    for (const event of events) {
      const fold = on[event.type];
      if (fold === undefined) continue;
      try {
        next = fold(next, event as never);
      } catch (cause) {
        const why = cause instanceof Error ? cause.message : String(cause);
        const text = `Projection ${name}: on.${event.type} failed at sequence ${event.sequence} of ${source.title}: ${why}`;
        throw new MeshError("AGENT_FAILED", text, { cause });
      }
    }
    report.count(events.length);
    return next;
  }

  /** Resolves `caughtUp` when the state reaches `sequence`. */
  protected catchUpAt(sequence: number): void {
    this.reached(sequence).then(this.#life.catchUp, () => undefined);
  }

  protected reach(sequence: number): void {
    this.#reached = sequence;
    for (const waiter of this.#waiting) if (waiter.sequence <= sequence) waiter.resolve();
  }

  /** Releases the callers that wait to catch up, because the broker has lost the events that they were waiting for. */
  protected lost(): void {
    for (const waiter of this.#waiting) if (waiter.catchesUp) waiter.resolve();
  }

  /** Resolves when the state reaches `sequence`. Without `timeoutMs` it waits indefinitely, and also resolves if events are lost. */
  protected async reached(
    sequence: number,
    timeoutMs?: number,
    signal?: AbortSignal,
  ): Promise<void> {
    if (sequence <= this.#reached) return;
    if (this.#failure) throw this.#failure;
    const { name, journals } = this.#spec;
    const { quorum } = journals.services.runtime;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const waiter = { sequence, catchesUp: timeoutMs === undefined, resolve, reject };
    this.#waiting.add(waiter);
    const late = (): void => {
      const text = `Projection ${name} is at ${this.#reached}, not at ${sequence}, after ${timeoutMs} ms.`;
      reject(quorum.timeoutError(text));
    };
    using _ = timeoutMs === undefined ? undefined : quorum.watch(timeoutMs);
    const timer = timeoutMs === undefined ? undefined : setTimeout(late, timeoutMs);
    const ignore = onAbort(signal, () =>
      reject(canceledError(`No longer waiting for ${name}.`, { cause: signal?.reason })),
    );
    try {
      await promise;
    } finally {
      clearTimeout(timer);
      ignore();
      this.#waiting.delete(waiter);
    }
  }

  protected fail(error: MeshError): void {
    const { journals, name } = this.#spec;
    journals.services.runtime.log.error(
      { err: error, projection: name },
      "a projection cannot go on",
    );
    this.#life.fail(error);
    void this.#end(error);
  }

  #end(reason: MeshError): Promise<void> {
    return this.#life.stop(() => {
      this.#failure = reason;
      for (const waiter of this.#waiting) waiter.reject(reason);
      return this.release();
    });
  }
}

const REPORT_MS = 250;

/** Reports a build's progress at most every `REPORT_MS`, and once more when the build is complete. */
export class ProgressReport {
  readonly #onProgress: OnProgress;
  readonly #of: number;
  #events = 0;
  #reportedMs = performance.now();
  #done = false;

  constructor(of: number, onProgress: OnProgress) {
    this.#of = of;
    this.#onProgress = onProgress;
  }

  count(events: number): void {
    this.#events += events;
  }

  at(sequence: number): void {
    if (this.#done || this.#onProgress === undefined) return;
    this.#done = sequence >= this.#of;
    const now = performance.now();
    if (!this.#done && now - this.#reportedMs < REPORT_MS) return;
    this.#reportedMs = now;
    this.#onProgress({ events: this.#events, sequence, of: this.#of });
  }
}
