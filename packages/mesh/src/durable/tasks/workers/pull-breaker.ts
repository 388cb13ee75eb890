import { hostFaultMs, type MeshError } from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import type { TaskLane } from "../../../transport/tasks/task-lane.ts";
import type { LocalFaults } from "../../../runtime/membership/local-faults.ts";
import { passToUntried, type FailedRun } from "../outcomes/misfit-record.ts";
import { OWN_LANE } from "../placement.ts";

/** The operations with which `PullBreaker` pauses and resumes a worker's fetching from task queues. */
export interface Pulling {
  lanes(): Iterable<TaskLane>;
  rest(lane: TaskLane, resting: boolean): void;
  takeOne(lane: TaskLane): void;
}

const LOOK_EVERY_MS = 100;
/** Bounds the tour of a task whose model is broken on every host of a large fleet. */
const MAX_HOSTS = 5;

/**
 * Stops an instance from pulling tasks that it keeps failing. Failing is fast, so the instance would otherwise take most of the tasks. It
 * still pulls single tasks as probes, and pulls normally if no other instance does better.
 */
export class PullBreaker {
  readonly #faults: LocalFaults;
  readonly #pulling: Pulling;
  /** Until when a probe of each capability would fail again. */
  readonly #lockedUntil = new Map<string, number>();
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(faults: LocalFaults, pulling: Pulling) {
    this.#faults = faults;
    this.#pulling = pulling;
  }

  /** Call when a task has failed on this instance. Re-evaluates which task queues to stop pulling from. */
  consider(): void {
    if (this.#timer === undefined && !this.#closed) this.#look();
  }

  /**
   * Gives a task to a healthy peer, without using an attempt, if it has failed because of this
   * host's own settings. Returns false if the failure stands.
   */
  async passOn(run: FailedRun, error: MeshError, hasUnsafeWork: boolean): Promise<boolean> {
    const lastsMs = hostFaultMs(error);
    if (lastsMs === undefined) return false;
    const { capability } = run.address;
    this.#lockedUntil.set(capability, nowMs() + lastsMs);
    if (hasUnsafeWork) return false;
    const peers = this.#faults.healthyPeers(capability);
    const first = Math.floor(Math.random() * peers.length); // spreads the work over the peers
    return passToUntried(run, error, [...peers.splice(first), ...peers], MAX_HOSTS);
  }

  close(): void {
    this.#closed = true;
    clearInterval(this.#timer);
  }

  #look(): void {
    const resting = new Set<string>();
    const trying = new Set<string>();
    let failing = false;
    for (const lane of this.#pulling.lanes()) {
      const { capability, tenant } = lane;
      if (tenant.startsWith(OWN_LANE)) continue; // tasks placed on this instance cannot go elsewhere
      const circuit = this.#faults.against(capability);
      if (circuit) {
        failing = true;
        if (!resting.has(capability) && this.#faults.othersWork(capability)) {
          resting.add(capability);
          const isLocked = nowMs() < (this.#lockedUntil.get(capability) ?? 0);
          if (!isLocked && circuit.tryNow(nowMs())) trying.add(capability);
        }
      }
      this.#pulling.rest(lane, resting.has(capability));
      if (trying.has(capability)) this.#pulling.takeOne(lane);
    }
    if (failing) this.#timer ??= setInterval(() => this.#look(), LOOK_EVERY_MS).unref();
    else {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
  }
}
