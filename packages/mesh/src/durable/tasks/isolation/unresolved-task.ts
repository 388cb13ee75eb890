import {
  MAX_TIMER_MS,
  MeshError,
  canceledError,
  needing,
  raceSignal,
  toMeshError,
  toTimerMs,
  currentWork,
  type Work,
} from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import { TaskEvents, type TaskEvent } from "../events.ts";
import { defaultWaitMs, type Handle, type TaskHandle, type WaitOptions } from "../handle.ts";
import type { TaskStatus } from "../status.ts";

/** Finds a task, and retries through outages as long as `wanted` returns true. */
type Seek = (wanted: () => boolean) => Promise<Handle>;

/** The handle of a task whose agent is not known yet. Searches for the agent on first use. */
export class UnresolvedTask implements TaskHandle {
  readonly id: string;
  readonly #seek: Seek;
  readonly #agent: string;
  #found: Handle | undefined;

  constructor(id: string, seek: Seek, agent = "<the agent>") {
    this.#agent = agent;
    this.id = id;
    this.#seek = seek;
  }

  async status(): Promise<TaskStatus> {
    return (await this.#handle()).status();
  }

  async outcome() {
    return (await this.#handle()).outcome();
  }

  async cancel(): Promise<boolean> {
    const right = needing(
      { right: "submits", kind: "agent", name: this.#agent },
      "cancel this task",
    );
    return (await this.#handle().catch(right)).cancel();
  }

  async result(options: WaitOptions = {}): Promise<unknown> {
    const [handle, rest] = await this.#within(currentWork(), options);
    return handle.result(rest);
  }

  events(options: WaitOptions = {}): AsyncGenerator<TaskEvent, void, void> {
    if (this.#found) return this.#found.events(options);
    return new TaskEvents(this.id, (work, listener) => {
      const following = this.#within(work, options).then(
        ([handle, rest]) => handle.follow(work, rest, listener),
        (error: unknown) => {
          listener.unknown(toMeshError(error));
          return undefined;
        },
      );
      return () => void following.then((stop) => stop?.());
    });
  }

  async #handle(wanted = () => false): Promise<Handle> {
    return (this.#found ??= await this.#seek(wanted));
  }

  /** Finds the task within the timeout. Returns its handle, and the options with the remaining time. */
  async #within(work: Work, options: WaitOptions): Promise<[Handle, WaitOptions]> {
    if (this.#found) return [this.#found, options];
    const { timeout = defaultWaitMs(work), signal } = options;
    const waitMs = Math.ceil(toTimerMs(timeout));
    const untilMs = nowMs() + waitMs;
    const late = AbortSignal.timeout(waitMs);
    const over = signal ? AbortSignal.any([signal, late]) : late;
    try {
      const handle = await raceSignal(
        this.#handle(() => !over.aborted),
        over,
      );
      if (waitMs === MAX_TIMER_MS) return [handle, options];
      return [handle, { ...options, timeout: Math.max(1, Math.ceil(untilMs - nowMs())) }];
    } catch (cause) {
      if (signal?.aborted) throw canceledError(`No longer waiting for task ${this.id}.`, { cause });
      if (!late.aborted) throw cause;
      const text = `Task ${this.id} was not found within ${waitMs} ms. The task continues unless it has ended.`;
      throw new MeshError("TIMEOUT", text, { cause });
    }
  }
}
