import { MAX_TIMER_MS } from "../base/duration.ts";
import type { MeshError } from "../base/errors.ts";
import { currentWork } from "../base/ambient/work.ts";

/** The timeout of a handler, node or tool. It is paused while that work waits for a person. */
export class WorkTimeout {
  /** Undefined while the timeout is paused, and after `clear`. */
  timer: NodeJS.Timeout | undefined;
  /** The commands that the work waits for. */
  readonly commands = new Set<{ failIfHostless(): MeshError | undefined }>();
  /** Set in a tool's default timeout, which only ends silence. Progress restarts it. */
  readonly silentMs: number | undefined;
  readonly #expire: () => void;
  #dueMs = 0;
  #leftMs = 0;
  #pauses = 0;

  constructor(ms: number, expire: () => void, silentMs?: number) {
    this.silentMs = silentMs;
    this.#expire = expire;
    this.restart(ms);
  }

  /** Runs code so that its progress and its waits for a person find this timeout. */
  around<T>(code: () => T): T {
    const work = currentWork();
    return work.with({ timeouts: [...work.timeouts, this] }).run(code);
  }

  /** The time until the timeout expires, which is Infinity during a pause. */
  get leftMs(): number {
    return this.timer ? this.#dueMs - performance.now() : Infinity;
  }

  /** Fails the commands that have no host. The error of one of them replaces the work's timeout. */
  failHostless(): MeshError | undefined {
    return [...this.commands].map((command) => command.failIfHostless()).find(Boolean);
  }

  restart(ms: number): void {
    this.#leftMs = ms;
    if (this.#pauses > 0) return;
    clearTimeout(this.timer);
    this.#dueMs = performance.now() + ms;
    this.timer = setTimeout(this.#expire, Math.min(Math.max(ms, 0), MAX_TIMER_MS));
  }

  /** Stops the clock. It runs again when each pause has had its `resume`. */
  pause(): void {
    if (this.#pauses++ === 0) this.#leftMs = this.leftMs;
    clearTimeout(this.timer);
    this.timer = undefined;
  }

  resume(): void {
    this.#pauses--;
    this.restart(this.#leftMs);
  }

  /** Ends the timeout with a pause that is never resumed, so that nothing can restart it. */
  clear(): void {
    this.pause();
  }
}
