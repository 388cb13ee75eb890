import { PRIORITIES, type Priority, type ResolvedFlow } from "@plexus/core";
import { z } from "zod";

const Mark = { id: z.string(), order: z.number() };

const KeyState = z.object({
  /** The tasks that hold a slot in the key's limit, each with the sequence of the message that started it, or 0 if it has not started. */
  holders: z.record(z.string(), z.number()).default({}),
  /** Maps each parent task that has lent its concurrency slot to the child task that has borrowed the slot. */
  loans: z.record(z.string(), z.string()).default({}),
  /** Recent task starts for the throttle, in time buckets: each pair is a bucket's latest start time and its number of starts. */
  starts: z.array(z.tuple([z.number(), z.number()])).default([]),
  /** The priorities at which tasks may be waiting for this flow key, spelled as in the queues' names. */
  lines: z.array(z.string().regex(/^[a-z+]+$/)).default([]),
  turn: z.number().default(0),
  /** The newest task under a `debounce` rule, with the time until which it waits for a still newer task. */
  quiet: z.object({ ...Mark, since: z.number(), until: z.number(), over: z.boolean() }).optional(),
  /** The one task that may currently run under a `singleton` rule. */
  only: z.object(Mark).optional(),
});

/** The state of one flow key, as stored in the broker. */
export type KeyState = z.infer<typeof KeyState>;

/** The limits that apply to each flow key of a capability. */
export interface Rule extends ResolvedFlow {
  /** If set, a task counts against the concurrency limit only during each attempt, instead of until the task ends. */
  readonly perAttempt?: true;
}

/** A delivered task that asks for permission to start. */
export interface Arrival {
  readonly id: string;
  readonly sequence: number;
  /** The sequence of the task's first message. A higher number means a newer task. */
  readonly order: number;
  /** The task's priority, spelled as in the name of its queue. */
  readonly priority: string;
  /** The debounce stage. `quiet`: the task was delayed to wait for newer tasks. `through`: the task has passed the debounce. */
  readonly stage: "new" | "quiet" | "through";
}

/** The decision about a task that asks to start. */
export type Verdict =
  | { readonly is: "run" }
  | { readonly is: "later"; readonly at: number; readonly stage: Arrival["stage"] }
  | { readonly is: "parked" }
  | { readonly is: "dropped"; readonly reason: "debounce" | "singleton"; readonly by?: string };

const GROUPS = 50; // time buckets per throttle period: keeps the record small, and delays a task by at most 1/50 of the period
const TURNS = Object.entries(PRIORITIES)
  .flatMap(([priority, share]) =>
    Array.from({ length: share }, (_, n) => [(n + 0.5) / share, priority as Priority] as const),
  )
  .toSorted(([a], [b]) => a - b)
  .map(([, priority]) => priority);

/** Parses a key's stored state. An unreadable record counts as empty, so that it cannot block the key's tasks. */
export function readState(data: Uint8Array | undefined): KeyState {
  try {
    return KeyState.parse(data ? JSON.parse(Buffer.from(data).toString()) : {});
  } catch {
    return KeyState.parse({});
  }
}

/** Decides which tasks of one flow key may start now. Changes only `state`, and deciding about a task twice is idempotent. */
export class KeySlots {
  readonly state: KeyState;
  readonly #rule: Rule;
  readonly #now: number;

  /** @param now the current time by the broker's clock */
  constructor(rule: Rule, state: KeyState, now: number) {
    this.#rule = rule;
    this.state = state;
    this.#now = now;
  }

  /** True if the flow key's stored state can be discarded, provided that no tasks are waiting for the key. */
  get idle(): boolean {
    const { holders, quiet } = this.state;
    const waits = quiet !== undefined && !quiet.over;
    return Object.keys(holders).length === 0 && this.#recent().length === 0 && !waits;
  }

  /** True if the key's limits admit one more task. Under an exhausted throttle, one task is still admitted and waits for its start time. */
  get hasCapacity(): boolean {
    const { holders, loans } = this.state;
    const begun = Object.values(holders);
    if (begun.length - Object.keys(loans).length >= this.#rule.concurrency) return false;
    return begun.filter((sequence) => sequence === 0).length < Math.max(1, this.#allowed());
  }

  holds(id: string): boolean {
    return Object.hasOwn(this.state.holders, id);
  }

  reserve(id: string): void {
    this.state.holders[id] ??= 0;
  }

  /** Frees a task's slot in the flow key's limit, unless the task has started again from a message later than `sequence`. */
  leave(id: string, sequence = Infinity): void {
    const { holders, loans } = this.state;
    if (!this.holds(id) || holders[id]! > sequence) return;
    delete holders[id];
    for (const [parent, child] of Object.entries(loans)) {
      if (parent === id || child === id) delete loans[parent];
    }
  }

  /** Lends a waiting parent task's concurrency slot to its blocked child task, if the parent has a slot that is not already lent. */
  lend(parent: string, child: string): void {
    if (!this.holds(parent) || this.holds(child) || Object.hasOwn(this.state.loans, parent)) return;
    this.state.loans[parent] = child;
    this.reserve(child);
  }

  /** Records that tasks of this priority may be waiting for the flow key. */
  queueUp(priority: string): void {
    if (!this.state.lines.includes(priority)) this.state.lines.push(priority);
  }

  /** Picks the next priority by weighted round-robin. `waiting` holds the priorities that have waiting tasks, and must not be empty. */
  nextTurn(waiting: ReadonlySet<Priority>): Priority {
    for (;;) {
      this.state.turn = (Math.abs(Math.trunc(this.state.turn)) + 1) % TURNS.length;
      const priority = TURNS[this.state.turn]!;
      if (waiting.has(priority)) return priority;
    }
  }

  /** Records that a task has ended, so that it no longer blocks others as a singleton or debounce. */
  ended(id: string): void {
    const { state } = this;
    if (state.only?.id === id && this.#rule.singleton === "skip") delete state.only;
    if (state.quiet?.id === id) state.quiet.over = true;
  }

  /** The ids of the admitted tasks that a newer task has replaced under `singleton: "cancel"`, which must be canceled. */
  get replaced(): string[] {
    const { holders, only } = this.state;
    if (this.#rule.singleton !== "cancel" || only === undefined) return [];
    return Object.keys(holders).filter((id) => id !== only.id);
  }

  arrive(task: Arrival): Verdict {
    const refusal = (this.holds(task.id) ? undefined : this.#debounce(task)) ?? this.#single(task);
    if (refusal) return refusal;
    if (this.holds(task.id) || this.hasCapacity) return this.#begin(task);
    this.queueUp(task.priority);
    return { is: "parked" };
  }

  #debounce({ id, order, stage }: Arrival): Verdict | undefined {
    const { debounce } = this.#rule;
    if (debounce === undefined || stage === "through") return undefined;
    let { quiet } = this.state;
    if (quiet?.id !== id) {
      if (stage === "quiet" || (quiet !== undefined && quiet.order > order)) {
        return { is: "dropped", reason: "debounce", ...(quiet && { by: quiet.id }) };
      }
      const since = quiet === undefined || quiet.over ? this.#now : quiet.since;
      const until = Math.min(this.#now + debounce.waitMs, since + debounce.atMostMs);
      quiet = this.state.quiet = { id, order, since, until, over: false };
    }
    // When the broker redelivers a debounced task, its wait is over, whatever this process estimates the broker's clock to be.
    quiet.over ||= stage === "quiet" || this.#now >= quiet.until;
    return quiet.over ? undefined : { is: "later", at: quiet.until, stage: "quiet" };
  }

  #single({ id, order }: Arrival): Verdict | undefined {
    const { singleton } = this.#rule;
    const { only } = this.state;
    if (singleton === undefined || only?.id === id) return undefined;
    if (singleton === "skip" && this.holds(id)) return undefined; // the task started before the rule was added
    if (only !== undefined && (singleton === "skip" || this.holds(id) || only.order > order)) {
      return { is: "dropped", reason: "singleton", by: only.id };
    }
    this.state.only = { id, order };
    return undefined;
  }

  #begin({ id, sequence }: Arrival): Verdict {
    const { holders } = this.state;
    const { throttle, perAttempt } = this.#rule;
    this.reserve(id);
    if (holders[id] === 0 && throttle !== undefined) {
      const starts = (this.state.starts = this.#recent());
      if (this.#allowed() <= 0) {
        return { is: "later", at: starts[0]![0] + throttle.perMs, stage: "through" };
      }
      const groupOf = (time: number): number => Math.floor((time * GROUPS) / throttle.perMs);
      const last = starts.at(-1);
      if (last === undefined || groupOf(last[0]) < groupOf(this.#now)) starts.push([this.#now, 1]);
      else starts[starts.length - 1] = [Math.max(last[0], this.#now), last[1] + 1];
    }
    if (holders[id] === 0 || perAttempt) holders[id] = Math.max(holders[id]!, sequence);
    return { is: "run" };
  }

  #recent(): KeyState["starts"] {
    const perMs = this.#rule.throttle?.perMs ?? -Infinity;
    return this.state.starts.filter(([at]) => at + perMs > this.#now);
  }

  /** Returns how many more tasks the throttle allows to start now. */
  #allowed(): number {
    const limit = this.#rule.throttle?.limit ?? Infinity;
    return this.#recent().reduce((left, [, count]) => left - count, limit);
  }
}
