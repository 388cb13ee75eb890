import type { NatsConnection } from "@nats-io/transport-node";
import { settledWithin, sleep } from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import type { Dialer } from "./dialer.ts";

/** The owner of a connection that may have died while the process was paused. */
interface Holder {
  readonly connection: NatsConnection;
  readonly connected: boolean;
  flush(): Promise<void>;
}

const TICK_MS = 250;
/** A process that has not run for this long counts as having been paused. */
const PAUSE_MS = 1_500;
/** A connection that receives nothing for this many ticks is dead, provided that a new connection gets through. */
const SILENT_TICKS = 8;
const RECONNECT_MS = 2_000;
const LOOK_MS = 25;

/**
 * Detects that this process was paused: frozen as a serverless function, asleep with its laptop, or blocked. Its connection may have died
 * unnoticed, and a write to a dead connection has an unknown outcome. So the connection is in doubt until the broker answers a ping, and
 * messages that cannot be retried wait until then.
 */
export class PauseDetector {
  readonly #holder: Holder;
  readonly #dialer: Dialer;
  readonly #noticed: () => void;
  readonly #timer = setInterval(() => this.#look(), TICK_MS).unref();
  /** When the process last ran, by the wall clock, because the monotonic clock may pause with the process. */
  #ranAt = Date.now();
  #count = 0;
  /** The callbacks that wait until the connection is checked after a pause of this process. Undefined while no check is pending. */
  #waiting: Set<() => void> | undefined;
  #closed = false;

  /** @param noticed is called after each pause */
  constructor(holder: Holder, dialer: Dialer, noticed: () => void) {
    this.#holder = holder;
    this.#dialer = dialer;
    this.#noticed = noticed;
  }

  /**
   * True while the connection is unverified after a process pause. Checks the clock itself, as a request may come before any timer fires.
   */
  inDoubt(): boolean {
    this.#look();
    return this.#waiting !== undefined;
  }

  /**
   * Calls `resume` once, when the connection has been checked after a pause of this process. Callbacks run in the order of registration.
   * Call this only while {@link inDoubt} is true.
   * @returns a function that cancels the call
   */
  whenSafe(resume: () => void): () => void {
    const waiting = this.#waiting!;
    waiting.add(resume);
    return () => waiting.delete(resume);
  }

  /** Stops watching, and resumes all waiting callbacks. */
  close(): void {
    this.#closed = true;
    clearInterval(this.#timer);
    this.#resume();
  }

  #look(): void {
    const at = Date.now();
    const stood = at - this.#ranAt > PAUSE_MS;
    this.#ranAt = at;
    if (!stood || this.#closed) return;
    this.#count++;
    nowUs(); // resynchronizes timestamps with the wall clock
    this.#noticed();
    if (this.#waiting !== undefined) return;
    this.#waiting = new Set();
    void this.#verify().finally(() => this.#resume());
  }

  async #verify(): Promise<void> {
    const count = this.#count;
    let answered = await this.#ping();
    this.#look();
    // The answer may predate another pause, so ping again. Only once, so that a process that is always late still makes progress.
    if (answered && this.#count !== count) answered = await this.#ping();
    if (answered) return;
    for (let waitedMs = 0; waitedMs < RECONNECT_MS && !this.#closed; waitedMs += LOOK_MS) {
      await sleep(LOOK_MS);
      if (this.#holder.connected) return;
    }
  }

  /** Pings the broker, and returns false if the connection is lost. Counts ticks, not time, as a busy process may have unread data. */
  async #ping(): Promise<boolean> {
    const { connection } = this.#holder;
    const answered = this.#holder.flush().then(
      () => true,
      () => false,
    );
    let received = connection.stats().inMsgs;
    for (let silent = 1; !(await settledWithin(answered, TICK_MS)); silent++) {
      if (this.#closed || !this.#holder.connected) return false;
      if (connection.stats().inMsgs !== received)
        [received, silent] = [connection.stats().inMsgs, 0];
      if (silent < SILENT_TICKS) continue;
      silent = 0;
      // A router that has forgotten the connection drops its packets silently, so test whether a new connection gets through.
      const reachable = (await this.#dialer.obstacle()) === undefined;
      if (!reachable || (await settledWithin(answered, TICK_MS))) continue;
      if (connection.stats().inMsgs === received)
        await connection.reconnect().catch(() => undefined);
    }
    return answered;
  }

  #resume(): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    for (const resume of waiting ?? []) resume();
  }
}
