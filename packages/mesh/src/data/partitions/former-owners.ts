import { isMeshError, onAbort, type Entity } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { sendControl } from "../../runtime/control/control-message.ts";
import { ask } from "../../runtime/control/control-request.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import { ENDED, type Executor } from "./local-work.ts";

/**
 * The status of work in another process. It is `running` or has `ended` there, or the process is `lost` (dead, hung or cut off). An
 * `absent` process is disconnected but not yet considered lost: it may have stored its result and shut down between two polls.
 */
export type WorkStatus =
  | { readonly is: "running"; readonly progress: number }
  | { readonly is: "ended" | "absent" | "lost" };

interface Waiter {
  readonly serial: number;
  /** The last progress count of the former owner's work that the waiting caller has seen. */
  readonly known: number;
  readonly notify: (status: WorkStatus) => void;
}

interface Former {
  readonly waiters: Set<Waiter>;
  /** How much longer the former owner may stay silent before it counts as lost. */
  leftMs: number;
  askedMs: number;
  /** True if the broker answered the last poll with "no responders". */
  isAbsent?: boolean;
}

const ASK_EVERY_MS = 200;
/**
 * How long beyond its lease a process may be silent before its work is executed again, as a fraction of the lease. A stall starts up to a
 * third of the lease after the last renewal, so this tolerates a stall as long as the lease.
 */
const PATIENCE = 0.6;

/** Polls the former owners of this instance's partitions about work that they are still executing. */
export class FormerOwners {
  /** When this instance last took over a partition that its owner had not released, in monotonic ms. */
  vanishedMs = -Infinity;
  readonly #runtime: Runtime;
  readonly #entity: string;
  readonly #patienceMs: number;
  /** How long a process may stay silent after its last sign of life. */
  readonly #silentMs: number;
  readonly #formers = new Map<string, Former>();
  #tickedMs = nowMs();

  constructor(runtime: Runtime, { name, leaseMs }: Pick<Entity, "name" | "leaseMs">) {
    this.#entity = name;
    this.#runtime = runtime;
    this.#patienceMs = leaseMs * PATIENCE;
    this.#silentMs = leaseMs + this.#patienceMs;
  }

  /** Resolves when the work has progressed beyond `known`, has ended, or its process is absent or lost. Rejects with the signal's reason. */
  next([instance, serial]: Executor, known: number, signal: AbortSignal): Promise<WorkStatus> {
    const former = this.#formerOf(instance);
    if (this.#isLost(instance, former)) return Promise.resolve({ is: "lost" });
    const { promise, resolve, reject } = Promise.withResolvers<WorkStatus>();
    const waiter: Waiter = { serial, known, notify: resolve };
    former.waiters.add(waiter);
    const ignore = onAbort(signal, () => reject(signal.reason));
    // Poll at once about newly awaited work, instead of waiting for the next round.
    if (known === ENDED && !former.isAbsent && former.askedMs !== -Infinity) {
      former.askedMs = -Infinity;
      setImmediate(() => this.#askIfDue(instance, former));
    }
    return promise.finally(() => {
      ignore();
      former.waiters.delete(waiter);
    });
  }

  /** Notifies the process that executes this work that something was stored for it. Delivery is at most once. */
  nudge([instance, serial]: Executor): void {
    sendControl(this.#runtime, instance, "look", newId(), serial);
  }

  /** Records a sign of life: the instance has written a lease or answered a poll. */
  markAlive(instance: string): void {
    const former = this.#formerOf(instance);
    former.leftMs = this.#silentMs;
    former.isAbsent = false;
  }

  /** Records that this instance is taking over a partition that its owner did not release. */
  vanished(): void {
    this.vanishedMs = nowMs();
  }

  /** Counts down each former owner's allowed silence. Time in which this process was paused or disconnected does not count. */
  tick(now: number): void {
    const elapsedMs = Math.min(now - this.#tickedMs, ASK_EVERY_MS);
    this.#tickedMs = now;
    for (const [instance, former] of this.#formers) {
      if (!this.#runtime.link.connected) {
        if (former.waiters.size > 0) former.leftMs = this.#silentMs;
        continue;
      }
      former.leftMs -= elapsedMs;
      if (former.waiters.size > 0) {
        if (this.#isLost(instance, former)) this.#lose(former);
        else this.#askIfDue(instance, former);
      } else if (this.#isForgotten(former)) this.#formers.delete(instance);
    }
  }

  #isLost(instance: string, { leftMs }: Former): boolean {
    return leftMs <= 0 || this.#runtime.liveness.isDead(this.#entity, instance);
  }

  /** True if a former owner that nobody awaits can be forgotten. A lost one is kept for a while, so that all its work resumes at once. */
  #isForgotten({ leftMs }: Former): boolean {
    return leftMs > 0 ? leftMs <= this.#patienceMs : leftMs < -this.#patienceMs;
  }

  #formerOf(instance: string): Former {
    return this.#formers.getOrInsertComputed(instance, () => ({
      waiters: new Set(),
      leftMs: this.#patienceMs,
      askedMs: 0,
    }));
  }

  #askIfDue(instance: string, former: Former): void {
    const now = nowMs();
    if (now - former.askedMs < ASK_EVERY_MS) return;
    former.askedMs = now;
    if (former.waiters.size > 0) void this.#ask(instance, former, [...former.waiters]);
  }

  /** Polls a former owner. Polls may overlap, because a busy process answers late, and any answer is a sign of life. */
  async #ask(instance: string, former: Former, waiters: readonly Waiter[]): Promise<void> {
    try {
      const serials = waiters.map(({ serial }) => serial);
      const answer = await ask(this.#runtime, instance, "executing", this.#silentMs, serials);
      this.markAlive(instance);
      for (const [index, { known, notify }] of waiters.entries()) {
        const progress = (answer as number[])[index] ?? ENDED;
        if (progress === ENDED) notify({ is: "ended" });
        else if (progress > known) notify({ is: "running", progress });
      }
    } catch (error) {
      if (!isMeshError(error, "NO_AGENT")) return;
      // A disconnected process may be moving to another broker, so give it until its lease would have expired.
      if (former.leftMs <= this.#patienceMs) return this.#lose(former);
      former.isAbsent = true;
      for (const { notify } of waiters) notify({ is: "absent" });
    }
  }

  #lose(former: Former): void {
    former.leftMs = 0;
    for (const { notify } of former.waiters) notify({ is: "lost" });
  }
}
