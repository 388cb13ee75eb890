import type { MeshError } from "@plexus/core";
import type { Puller } from "../../../transport/pulling/puller.ts";
import type { TaskOwnership } from "../ownership/task-ownership.ts";
import type { Lanes } from "./lanes.ts";
import { Lending, type Lender } from "./lending.ts";
import type { Slot, Slots } from "./slot.ts";
import { SurplusAskers, type AskingWorker } from "./surplus-askers.ts";
import type { TaskHandler } from "./task-handler.ts";

/**
 * The most handlers per capability that may wait on an instance, unless it has more slots. Each
 * costs memory and heartbeats. Tests lower it.
 */
export const waitingLimit = { handlers: 1_000 };
const ROOM_AGAIN = 0.9;
const LOOK_MS = 500;
const QUIET_LOOKS = 2;

/** The parts of a task's execution that {@link handBackWaiting} uses. */
interface DrainedRun {
  readonly execution: { readonly task: Pick<TaskHandler, "mobility" | "leave"> } | undefined;
  readonly ownership: Pick<TaskOwnership, "released" | "handBack">;
}

/**
 * Returns a draining worker's waiting tasks to the queue, if they may leave. Parents go once no
 * handler works, because a child that runs here may end soon. A second of quiet lets its result
 * arrive.
 * @returns a function that stops looking
 */
export function handBackWaiting(
  runs: { values(): Iterable<DrainedRun> },
  reason: MeshError,
): () => void {
  let quietLooks = 0;
  const look = (): void => {
    const held = [...runs.values()].filter(({ ownership }) => !ownership.released);
    const groups = Object.groupBy(held, ({ execution }) => execution?.task.mobility ?? "working");
    quietLooks = groups.working ? 0 : quietLooks + 1;
    const parents = quietLooks > QUIET_LOOKS ? groups["awaiting tasks"] : undefined;
    for (const { execution, ownership } of [groups.asking, parents].flatMap((some) => some ?? [])) {
      execution?.task.leave(reason);
      ownership.handBack(reason, "stopped");
    }
  };
  look();
  const timer = setInterval(look, LOOK_MS);
  return () => clearInterval(timer);
}

/**
 * Tracks a worker's waiting executions, which hold no slot. When a capability has too many, those
 * that wait for a person go to the broker, and the worker stops pulling if that does not help.
 */
export class WaitingTasks implements Slots {
  readonly lending: Lending;
  readonly surplus: SurplusAskers;
  readonly #puller: Puller;
  readonly #lanes: Lanes;
  readonly #most: number;
  readonly #waiting = new Set<Slot>();
  readonly #counts = new Map<string, number>();
  readonly #crowded = new Set<string>();
  /** The most workflow runs that each capability may have open here. Equals the slot count if the user has set that. */
  readonly #mostRuns: number;
  readonly #asking = new Set<string>();
  readonly #following = new Set<string>();
  /** The number of executions per capability, waiting or not. */
  readonly #open = new Map<string, number>();
  /** The capabilities that have reached their limit of workflow runs. */
  readonly #full = new Set<string>();

  constructor(
    worker: Lender & AskingWorker,
    puller: Puller,
    lanes: Lanes,
    { slots, limitsRuns }: { readonly slots: number; readonly limitsRuns: boolean },
  ) {
    this.#mostRuns = limitsRuns ? slots : Infinity;
    this.#puller = puller;
    this.#lanes = lanes;
    this.#most = Math.max(waitingLimit.handlers, slots);
    this.surplus = new SurplusAskers(worker, this.#most, this.#counts, this.#crowded);
    this.lending = new Lending(worker, lanes, this.#waiting, this.#crowded, this.#full);
  }

  get waiting(): number {
    return this.#waiting.size;
  }

  /** True if the capability has reached its limit of workflow runs, so that further tasks must stay in the broker. */
  isFull(capability: string): boolean {
    return this.#full.has(capability);
  }

  /** Counts an execution that is starting. */
  enter({ capability }: Slot): void {
    this.#countOpen(capability, 1);
  }

  asksPeople(slot: Slot): void {
    this.#asking.add(slot.capability);
    this.#count(slot, 0); // the handler may be counted already, for its wait for a task
  }

  followsRuns(capability: string): void {
    this.#following.add(capability);
    this.#countOpen(capability, 0);
  }

  vacate(slot: Slot): void {
    this.#waiting.add(slot);
    this.#count(slot, 1);
    this.#puller.release();
  }

  awaits(slot: Slot): void {
    this.lending.consider(slot);
  }

  retake(slot: Slot): void {
    this.#puller.retake(() => {
      if (!slot.take()) return false;
      this.#remove(slot);
      return true;
    });
  }

  leave(slot: Slot, held: boolean): void {
    this.#countOpen(slot.capability, -1);
    if (held) this.#puller.release();
    else this.#remove(slot);
    this.lending.ended(slot);
  }

  #countOpen(capability: string, change: number): void {
    if (this.#mostRuns === Infinity) return;
    const count = (this.#open.get(capability) ?? 0) + change;
    this.#open.set(capability, count);
    const full = count >= this.#mostRuns && this.#following.has(capability);
    if (full === this.#full.has(capability)) return;
    if (full) this.#full.add(capability);
    else this.#full.delete(capability);
    this.#rest(capability);
  }

  #rest(capability: string): void {
    this.#lanes.crowd(capability, this.#crowded.has(capability) || this.#full.has(capability));
  }

  #remove(slot: Slot): void {
    this.#waiting.delete(slot);
    this.#count(slot, -1);
  }

  #count(slot: Slot, change: number): void {
    const { capability } = slot;
    const count = (this.#counts.get(capability) ?? 0) + change;
    this.#counts.set(capability, count);
    const was = this.#crowded.has(capability);
    const asks = this.#asking.has(capability);
    if (asks && count > this.#most) this.surplus.lookSoon();
    // Answers may take days, so other tasks need room beside the handlers that stay for them.
    const others = asks ? count - this.#most : count;
    if (was ? others > this.#most * ROOM_AGAIN : others < this.#most) return;
    if (was) this.#crowded.delete(capability);
    else this.#crowded.add(capability);
    this.#rest(capability);
    this.lending.consider(slot);
  }
}
