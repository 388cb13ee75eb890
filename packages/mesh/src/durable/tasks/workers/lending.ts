import { DEFAULT_TENANT, type ResolvedDurability } from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import {
  laneName,
  parkedAt,
  poolAt,
  priorityOf,
  addressOf,
  taskId,
  type TaskLane,
} from "../../../transport/tasks/task-lane.ts";
import { logBackgroundFailure } from "../../../runtime/retry-until-decided.ts";
import type { Lanes } from "./lanes.ts";
import { moveQueued } from "../requeue.ts";
import { OWN_LANE } from "../placement.ts";
import type { TaskServices } from "../services.ts";
import type { Slot } from "./slot.ts";
import { isDueLater } from "../status.ts";

/** The parts of the worker that `Lending` uses. */
export interface Lender {
  readonly services: TaskServices;
  readonly agent: string;
  readonly instance: string;
  served(capability: string): { readonly durability: ResolvedDurability } | undefined;
}

/** A child task that has borrowed its waiting parent's slot in a concurrency limit. */
interface Loan {
  readonly parent: Slot;
  /** The capability and tenant of the child task's original queue, as formatted by {@link tenantLimitKey}. */
  readonly from: string;
  readonly moved: Promise<unknown>;
}

/** The cached lookup of a child task that was left in its queue, and when to look it up again. */
interface Seen {
  /** The queue that the child task is in. Undefined if the child belongs to another agent or has ended. */
  readonly lane: TaskLane | undefined;
  readonly againMs: number;
}

const LOOK_EVERY_MS = 500;
const LOOK_AGAIN_MS = 2_000; // when to recheck a child that has already been delivered

/**
 * Prevents a deadlock in which waiting parent tasks fill a limit (`tenantConcurrency`, or the limit of waiting tasks or of runs) and so
 * block their own children. A parent lends its slot to one child at a time, by moving the child to this instance's own queue. The limits
 * therefore still hold at each depth.
 */
export class Lending {
  readonly #worker: Lender;
  readonly #lanes: Lanes;
  readonly #waiting: ReadonlySet<Slot>;
  readonly #crowded: ReadonlySet<string>;
  readonly #full: ReadonlySet<string>;
  readonly #loans = new Map<string, Loan>();
  #seen = new Map<string, Seen>();
  #timer: NodeJS.Timeout | undefined;
  #state: "idle" | "looking" | "outdated" | "closed" = "idle";

  constructor(
    worker: Lender,
    lanes: Lanes,
    waiting: ReadonlySet<Slot>,
    crowded: ReadonlySet<string>,
    full: ReadonlySet<string>,
  ) {
    this.#full = full;
    this.#worker = worker;
    this.#lanes = lanes;
    this.#waiting = waiting;
    this.#crowded = crowded;
  }

  /** If the task is being moved to this instance, resolves when the task has left its original lane. */
  moved(task: string): Promise<unknown> | undefined {
    return this.#loans.get(task)?.moved;
  }

  /** Call when an execution starts to wait. Schedules a check for blocked children if any limit could block them. */
  consider({ subject }: Slot): void {
    const blocks = this.#crowded.size > 0 || this.#full.size > 0 || this.#loans.size > 0;
    if (blocks || this.#limit(laneAt(subject)) < Infinity) this.#lookIn(0);
  }

  /** Names the concurrency limits that an execution counts against: its tenant's, and its capability's while that limit is reached. */
  limitsOf(slot: Slot): string[] {
    const lent = this.#loans.get(taskId(slot))?.from.split(".")[1];
    const lane = laneAt(slot.subject);
    const limits = new Set([this.limitAt({ ...lane, tenant: lent ?? lane.tenant })]);
    limits.add(this.limitAt({ ...lane, tenant: DEFAULT_TENANT }));
    return [...limits].filter((limit) => limit !== undefined);
  }

  /** Returns the name of the concurrency limit that may keep a queue's tasks from starting, if there is one. */
  limitAt(lane: TaskLane): string | undefined {
    const { capability, tenant } = lane;
    if (this.#limit(lane) < Infinity) return `${capability} tenant ${tenant}`;
    return this.#crowded.has(capability) || this.#full.has(capability) ? capability : undefined;
  }

  /** Call when an execution ends. Returns the concurrency slot that it had borrowed from its parent task, if any. */
  ended(slot: Slot): void {
    if (this.#loans.size > 0 && this.#loans.delete(taskId(slot))) this.#lookIn(0);
  }

  close(): void {
    this.#state = "closed";
    clearTimeout(this.#timer);
  }

  #lookIn(ms: number): void {
    if (this.#state === "looking") this.#state = "outdated";
    if (this.#state !== "idle") return;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => void this.#look(), ms).unref();
  }

  async #look(): Promise<void> {
    this.#state = "looking";
    const beganMs = nowMs();
    const blocks = await this.#lendAll().catch((err: unknown) => {
      logBackgroundFailure(
        this.#worker.services.runtime.log,
        { err },
        "tasks wait for queued children",
      );
      return true;
    });
    const state = this.#state as "looking" | "outdated" | "closed";
    if (state === "closed") return;
    this.#state = "idle";
    if (state === "outdated") this.#lookIn(Math.min(nowMs() - beganMs, LOOK_EVERY_MS));
    else if (blocks) this.#lookIn(LOOK_EVERY_MS);
  }

  /** Lends waiting parents' concurrency slots to their blocked child tasks. Returns false if no waiting execution blocks a queue. */
  async #lendAll(): Promise<boolean> {
    const parents = [...this.#waiting].toReversed(); // deepest first, because they finish soonest
    const { lending, places } = this.#account(parents);
    const before = this.#seen;
    this.#seen = new Map();
    if (places.size === 0 && this.#crowded.size === 0 && this.#full.size === 0) return false;
    for (const parent of parents) {
      if (lending.has(parent)) continue;
      const blocked = (lane: TaskLane | undefined): lane is TaskLane => {
        if (lane === undefined) return false;
        if (this.#holdsRun(parent, lane)) return true;
        if (this.#limit(lane) < Infinity) return (places.get(tenantLimitKey(lane)) ?? 0) > 0;
        return this.#crowded.has(lane.capability);
      };
      for (const child of parent.awaited()) {
        const seen = before.get(child);
        if (seen) this.#seen.set(child, seen);
        if (this.#loans.has(child) || this.#state === "closed") continue;
        if (seen && (nowMs() < seen.againMs || !blocked(seen.lane))) continue;
        // Move children one at a time: lending is rare, and must not slow down regular work.
        const from = await this.#lend(parent, child, blocked);
        if (from === undefined) continue;
        if (places.has(from)) places.set(from, places.get(from)! - 1);
        break;
      }
    }
    return true;
  }

  /**
   * Returns the parent tasks that have lent their concurrency slot, and how many slots of each tenant's limit waiting parents hold idle.
   */
  #account(parents: readonly Slot[]): { lending: Set<Slot>; places: Map<string, number> } {
    const lending = new Set<Slot>();
    const places = new Map<string, number>();
    const count = (lane: string, change: number) =>
      places.set(lane, (places.get(lane) ?? 0) + change);
    for (const [child, { parent, from }] of this.#loans) {
      if (![...parent.awaited()].includes(child)) this.#loans.delete(child);
      else {
        lending.add(parent);
        count(from, -1);
      }
    }
    for (const parent of parents) {
      const lane = laneAt(parent.subject);
      const lent = this.#loans.get(taskId(parent))?.from;
      if (lent !== undefined) count(lent, 1);
      else if (this.#limit(lane) < Infinity) count(tenantLimitKey(lane), 1);
    }
    return { lending, places };
  }

  /** Moves a child task to this instance if it is still undelivered in a blocked queue. Returns its original capability and tenant. */
  async #lend(
    parent: Slot,
    child: string,
    blocked: (lane: TaskLane | undefined) => lane is TaskLane,
  ): Promise<string | undefined> {
    const { services, agent, instance } = this.#worker;
    const queued = await services.store.queued(child);
    const at = queued && laneAt(queued.subject);
    const lane = at?.agent === agent && this.#worker.served(at.capability) ? at : undefined;
    const seen = (againMs: number): undefined => void this.#seen.set(child, { lane, againMs });
    const parked = queued && lane && this.#limit(lane) < Infinity && parkedAt(queued.subject);
    if (queued && isDueLater(queued) && !parked) return void this.#seen.delete(child); // scheduled: its lane is not known yet
    if (queued === undefined || !blocked(lane)) return seen(0);
    if (priorityOf(lane.priority) === "high" && lane.tenant === OWN_LANE + instance)
      return seen(Infinity);
    if (!parked) {
      const pool = poolAt(queued.subject);
      const load = await services.store.laneLoad(
        laneName({ ...lane, tenant: pool ?? lane.tenant }),
      );
      if (load && load.delivered >= queued.sequence) return seen(nowMs() + LOOK_AGAIN_MS);
      const rests = this.#crowded.has(lane.capability) || this.#holdsRun(parent, lane);
      if (!rests && load && (pool || load.working < this.#limit(lane))) return seen(0);
    }
    const from = tenantLimitKey(lane);
    const moved = this.#move(queued, lane);
    this.#loans.set(child, { parent, from, moved: moved.catch(() => undefined) });
    try {
      await moved;
    } catch (error) {
      this.#loans.delete(child);
      throw error;
    }
    return from;
  }

  /** Moves a queued child task to this instance's own queue. If the original is delivered meanwhile, the copy yields to the original. */
  async #move(queued: StoredMessage, from: TaskLane): Promise<void> {
    const { services } = this.#worker;
    const { agent, capability, priority, tenant } = await this.#lanes.ownLane(from);
    const { subjects } = services.runtime;
    const subject = subjects.task(agent, capability, priority, tenant, taskId(queued));
    await moveQueued(services, queued, subject);
  }

  /** True if the child's capability is at its limit of workflow runs, and the parent holds a slot in such a limit that it can lend. */
  #holdsRun(parent: Slot, lane: TaskLane): boolean {
    return this.#full.has(lane.capability) && this.#full.has(parent.capability);
  }

  /** Returns the most tasks of one queue that the broker delivers at a time. */
  #limit({ capability, tenant }: TaskLane): number {
    if (tenant === DEFAULT_TENANT || tenant.startsWith(OWN_LANE)) return Infinity;
    return this.#worker.served(capability)?.durability.tenantConcurrency ?? Infinity;
  }
}

export function laneAt(subject: string): TaskLane {
  const { agent, capability, tenant, priority: token } = addressOf(subject);
  const priority = parkedAt(subject)?.priority ?? token;
  return { agent, capability, priority, tenant } as TaskLane;
}

/** Returns the key of the task queues that share one `tenantConcurrency` limit. */
function tenantLimitKey({ capability, tenant }: TaskLane): string {
  return `${capability}.${tenant}`;
}
