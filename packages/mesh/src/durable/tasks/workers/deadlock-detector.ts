import { z } from "zod";
import { nowMs } from "../../../base/clock.ts";
import { parkedAt } from "../../../transport/tasks/task-lane.ts";
import { MAX_REPEAT_MS } from "../awaited-by.ts";
import { validateTaskId } from "../handle.ts";
import type { RunReport } from "../host-query.ts";
import { laneAt, type Lender, type Lending } from "./lending.ts";
import type { Slot } from "./slot.ts";

/** A task execution that may occupy a slot in a concurrency limit. */
interface Holder {
  readonly id: string;
  readonly slot: Slot;
}

/** The parts of the worker that `DeadlockDetector` uses. */
interface ChainOwner<Run> extends Lender {
  readonly runs: { get(id: string): Run | undefined; values(): Iterable<Run> };
  readonly slots: { readonly waiting: number; readonly lending: Lending };
  readonly flow: { keyOf(run: Run): string | undefined };
}

/** This worker's executions that occupy one limit. */
interface Holders<Run> {
  readonly waiting: Run[];
  working: boolean;
}

/** The names of concurrency limits that waiting handlers have reported for deadlock detection, each with its expiry time. */
type Labels = Map<string, number>;

const LabelList = z.array(z.string());
const VALID_MS = 2.5 * MAX_REPEAT_MS;
const INDEX_MS = 200;
/** How long a wait cycle must last before a second host breaks it, or before an unbreakable cycle is reported. */
const PATIENCE_MS = 2_000;
const FLOW = " flow ";

/**
 * Detects deadlocks, in which a task waits for a place that only its own end would free, across any number of agents and graphs. This is
 * edge chasing (Chandy, Misra and Haas, 1983), with concurrency limits in place of locks.
 *
 * A waiting handler sends labels to the hosts of the awaited task. `<limit>@<id>` names an ancestor that occupies a place in a limit. A
 * bare `<limit>` says that a holder of that limit waits for a queued task whose place an ancestor occupies.
 */
export class DeadlockDetector<Run extends Holder> {
  readonly #worker: ChainOwner<Run>;
  readonly #inherited = new WeakMap<Slot, Labels>();
  /** For each concurrency limit of this agent, the other limits that are occupied by tasks which wait for a slot in it. */
  readonly #behind = new Map<string, Labels>();
  /** The awaited tasks that complete a wait cycle. */
  readonly #circles = new Map<string, { sinceMs: number; seenMs: number }>();
  readonly #deadlocks = new WeakMap<Slot, { message: string; untilMs: number }>();
  /** Recently looked-up tasks: true if the task belongs to another agent, false while the lookup is in flight. */
  readonly #foreign = new Map<string, boolean>();
  #index = new Map<string, Holders<Run>>();
  #indexedMs = -Infinity;
  /** A round-robin counter that picks which waiting task lends its slot, because each task lends to only one other at a time. */
  #turn = 0;
  #sweptMs = nowMs();

  constructor(worker: ChainOwner<Run>) {
    this.#worker = worker;
  }

  /** Names the concurrency limits that a waiting execution reports for deadlock detection. Empty unless it or an ancestor occupies one. */
  labelsOf(id: string): string[] {
    const run = this.#worker.runs.get(id);
    if (run === undefined) return [];
    const labels = valid(this.#inherited.get(run.slot));
    for (const limit of this.#limitsOf(run)) {
      labels.push(`${limit}@${id}`);
      const behind = valid(this.#behind.get(limit));
      if (behind.length > 0 && !this.#holders(limit)?.working) labels.push(...behind);
    }
    return labels;
  }

  /** Returns the deadlock notice for an execution's status, if the execution is deadlocked. */
  reportOf({ slot }: Run): Pick<RunReport, "waitsFor" | "reason"> {
    const found = this.#deadlocks.get(slot);
    if (found === undefined || found.untilMs < nowMs() || !slot.vacated) return {};
    return { waitsFor: { code: "CONFLICT", message: found.message }, reason: "retry" };
  }

  /** Handles a deadlock-detection message, which lists the concurrency limits occupied by a handler or node that waits for `task`. */
  handleLabels(task: string, payload: unknown): void {
    const labels = LabelList.parse(payload);
    const { runs, slots, services } = this.#worker;
    const { slot } = runs.get(validateTaskId(task)) ?? {};
    if (slot !== undefined) {
      this.#inherited.set(slot, renewed(this.#inherited.get(slot), labels));
      return;
    }
    this.#sweep();
    if (slots.waiting === 0 || this.#foreign.has(task)) return;
    this.#reindex();
    if (this.#index.size === 0) return;
    this.#foreign.set(task, false);
    this.#examine(task, labels)
      .catch((err: unknown) => services.runtime.log.debug({ err, task }, "a wait is not traced"))
      .finally(() => this.#foreign.get(task) || this.#foreign.delete(task));
  }

  async #examine(task: string, labels: readonly string[]): Promise<void> {
    const { services, runs, agent } = this.#worker;
    const queued = await services.store.queued(task);
    if (queued === undefined) return;
    if (laneAt(queued.subject).agent !== agent) return void this.#foreign.set(task, true);
    const limit = this.#limitAt(queued.subject);
    const holders = limit === undefined ? undefined : this.#holders(limit);
    if (limit === undefined || !holders?.waiting.length || runs.get(task)) return;
    const others = new Set<string>();
    let hasAncestor = false;
    for (const label of labels) {
      const [held = "", holder] = label.split("@");
      if (held !== limit) others.add(held);
      else if (holder !== undefined) {
        hasAncestor = true;
        runs.get(holder)?.slot.awaitsIndirectly(task);
      }
    }
    if (others.size > 0) this.#behind.set(limit, renewed(this.#behind.get(limit), others));
    if (holders.working || !labels.includes(limit)) return;
    // The hosts of every limit in the cycle detect the deadlock. Lending one slot is enough, so the limit with the lowest name acts first.
    const first = !hasAncestor && !limit.includes(FLOW) && [...others].every((one) => one > limit);
    if (this.#lasted(task) || first) this.#resolve(limit, holders.waiting, task, others);
  }

  /**
   * Breaks a deadlock by lending a slot. A flow key may act as a lock and is lent only to descendants, so its deadlock is only reported.
   */
  #resolve(limit: string, waiting: Run[], task: string, others: ReadonlySet<string>): void {
    if (!limit.includes(FLOW))
      return waiting[this.#turn++ % waiting.length]!.slot.awaitsIndirectly(task);
    const holder = waiting.at(-1)!;
    const names = new Set([limit, ...others].map((one) => one.split(" ")[0]));
    const message = `Deadlock: tasks of ${[...names].join(" and ")} wait for each other's places. Task ${task} needs the flow key that task ${holder.id} holds while it waits. Cancel one of them, and let tasks take their keys in one order.`;
    if (this.reportOf(holder).waitsFor === undefined)
      this.#worker.services.runtime.log.warn({ task: holder.id, blocked: task }, message);
    this.#deadlocks.set(holder.slot, { message, untilMs: nowMs() + VALID_MS });
  }

  #lasted(task: string): boolean {
    const now = nowMs();
    const known = this.#circles.get(task);
    const sinceMs = known && now - known.seenMs < VALID_MS ? known.sinceMs : now;
    this.#circles.set(task, { sinceMs, seenMs: now });
    return now - sinceMs >= PATIENCE_MS;
  }

  /** Returns the names of the concurrency limits that an execution counts against. */
  #limitsOf(run: Run): string[] {
    const { agent, flow, slots } = this.#worker;
    const limits = slots.lending.limitsOf(run.slot);
    const key = flow.keyOf(run);
    if (key !== undefined) limits.push(run.slot.capability + FLOW + key);
    return limits.map((limit) => `${agent}.${limit}`);
  }

  /** The limit that may keep a queued task from running. */
  #limitAt(subject: string): string | undefined {
    const { agent, slots } = this.#worker;
    const lane = laneAt(subject);
    const key = this.#worker.served(lane.capability)?.durability.flow && parkedAt(subject)?.key;
    const limit = key ? lane.capability + FLOW + key : slots.lending.limitAt(lane);
    return limit && `${agent}.${limit}`;
  }

  #holders(limit: string): Holders<Run> | undefined {
    this.#reindex();
    return this.#index.get(limit);
  }

  /** Rebuilds the index of holders at most every `INDEX_MS`, because a thousand waiting handlers may all be sending labels. */
  #reindex(): void {
    if (nowMs() - this.#indexedMs < INDEX_MS) return;
    this.#indexedMs = nowMs();
    this.#index = new Map();
    for (const run of this.#worker.runs.values()) {
      for (const limit of this.#limitsOf(run)) {
        const holders = this.#index.get(limit) ?? { waiting: [], working: false };
        this.#index.set(limit, holders);
        if (run.slot.vacated) holders.waiting.push(run);
        else if (limit.includes(" ")) holders.working = true; // not the limit on waiting tasks, which one task's end does not open
      }
    }
  }

  #sweep(): void {
    const now = nowMs();
    if (now - this.#sweptMs < VALID_MS) return;
    this.#sweptMs = now;
    for (const [task, isForeign] of this.#foreign) if (isForeign) this.#foreign.delete(task);
    for (const [limit, labels] of this.#behind) if (!valid(labels)[0]) this.#behind.delete(limit);
    for (const [task, { seenMs }] of this.#circles) {
      if (now - seenMs > VALID_MS) this.#circles.delete(task);
    }
  }
}

function renewed(known: Labels | undefined, labels: Iterable<string>): Labels {
  const all = known ?? new Map<string, number>();
  for (const label of labels) all.set(label, nowMs() + VALID_MS);
  return all;
}

/** Drops the labels that have expired, and returns the others. */
function valid(labels: Labels | undefined): string[] {
  for (const [label, untilMs] of labels ?? []) if (untilMs < nowMs()) labels!.delete(label);
  return [...(labels?.keys() ?? [])];
}
