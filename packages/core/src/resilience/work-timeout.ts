import { AsyncLocalStorage } from "node:async_hooks";
import { MAX_TIMER_MS } from "../base/duration.ts";
import type { MeshError } from "../base/errors.ts";
import { currentWork } from "../base/ambient/work.ts";

const enclosing = new AsyncLocalStorage<{ handler: unknown; timeouts: WorkTimeout[] }>();

/** The timeouts of the nodes and tools around the running code, within its handler. */
export function enclosingTimeouts(): WorkTimeout[] {
  const store = enclosing.getStore();
  return store && store.handler === currentWork().request ? store.timeouts : [];
}

/** The timeout of a handler, node or tool. It is paused while that work waits for a person. */
export class WorkTimeout {
  /** Undefined while the timeout is paused, and after `clear`. */
  timer: NodeJS.Timeout | undefined;
  /** The commands that the work waits for. */
  readonly commands = new Set<{ failIfHostless(): MeshError | undefined }>();
  readonly #expire: () => void;
  #dueMs = 0;
  #leftMs = 0;
  #pauses = 0;

  constructor(ms: number, expire: () => void) {
    this.#expire = expire;
    this.restart(ms);
  }

  /** Runs `work` so that its waits for a person find this timeout. */
  around<T>(work: () => T): T {
    const timeouts = [...enclosingTimeouts(), this];
    return enclosing.run({ handler: currentWork().request, timeouts }, work);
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
