import { editedTaskId, isEventTask } from "../../base/event-task-id.ts";
import { isMalformed } from "./event-reader.ts";
import { hasTurn, spanOf, type Change, type OpenTask, type Position } from "./position.ts";
import { SweepSchedule } from "./sweep-schedule.ts";
import type {
  Finding,
  Listing,
  Lookup,
  Move,
  News,
  Read,
  Retry,
  TaskInput,
  TaskRules,
} from "./task-protocol.ts";

const OVERDUE_MS = 10_000;
const SLOW_MS = 1_000;

/** The output of one step. Store the changes, then finish the moves, and then begin the reads. */
export interface Step {
  /** The machine has applied them to its position. */
  readonly changes: Change[];
  readonly moves: Move[];
  readonly reads: Read[];
}

/**
 * The state machine that decides when a listener's task has ended, and which retried dead letter
 * gets its key's turn. It does no I/O: {@link handle} takes inputs and the monotonic time.
 *
 * Sweeps alone reach every decision. Of the notifications, only a success ends a task, because
 * nothing can follow it. A failure may have been retried since, so it only leads to a read.
 */
export class TaskMachine {
  /** False until the first sweep has ended. The retries that it finds go before waiting events. */
  mayStart = false;
  readonly #position: Position;
  readonly #rules: TaskRules;
  readonly #tasks = new TaskStates();
  readonly #sweeps = new SweepSchedule();
  /** The tasks that have succeeded since the last sweep. The queue has them until their ack. */
  readonly #succeeded = new Set<string>();
  #step: Step = { changes: [], moves: [], reads: [] };
  #version = 0;
  /** Before the first step it is -Infinity, so the tasks of a former dispatcher are overdue. */
  #now = -Infinity;

  constructor(position: Position, rules: TaskRules) {
    this.#position = position;
    this.#rules = rules;
    for (const [entry, { task }] of position.keys) if (task) this.track(entry, task);
  }

  /** The number of tasks that wait for a person or an operator. */
  get parked(): number {
    return this.#tasks.counts.asking + this.#tasks.counts.held;
  }

  /** The number of tasks that need no host for now. */
  get inactive(): number {
    return this.parked + this.#tasks.counts.postponed;
  }

  /** True if a key's task has been open for more than a second, so the next turn is not near. */
  isSlow(key: number): boolean {
    const task = this.#position.keys.get(key)?.task;
    const tracked = task && this.#tasks.all.get(task.id);
    return tracked !== undefined && this.#now - tracked.since > SLOW_MS;
  }

  /** Follows a task that the position has gained. */
  track(entry: number, task: OpenTask, state = storedState(task)): void {
    const [since, overdueAt] = [this.#now, this.#now + OVERDUE_MS];
    this.#tasks.set(task.id, { state, entry, version: ++this.#version, since, overdueAt });
  }

  /** Takes the inputs since the last step. Afterwards, no ready key has a waiting retry. */
  handle(inputs: readonly TaskInput[], now: number): Step {
    this.#now = now;
    this.#step = { changes: [], moves: [], reads: [] };
    for (const input of inputs) this.#take(input);
    if (this.mayStart) this.#giveTurns();
    return this.#step;
  }

  #take(input: TaskInput): void {
    switch (input.type) {
      case "tick":
        return this.#tick();
      case "notified":
        return this.#notified(input.id, input.news);
      case "checked":
        if (this.#isCurrent(input.finding.id, input.version)) this.#found(input.finding);
        return;
      case "listed":
        return this.#listed(input.listing, input.version);
      case "swept":
        return this.#swept(input.findings, input.version, input.isWhole);
    }
  }

  #notified(id: string, news: News): void {
    const task = this.#tasks.all.get(id);
    if (task === undefined) {
      if (news === "set-aside") this.#sweeps.hurry(this.#now);
      return;
    }
    switch (news) {
      case "succeeded":
        this.#succeeded.add(id);
        return this.#end(task);
      case "failed":
        return this.#check(id);
      case "set-aside":
        return this.#holdsKey(task) ? this.#check(id) : this.#sweeps.hurry(this.#now);
      case "asks":
        return this.#shift(id, ["running", "postponed"], "asking");
      case "continues":
        return this.#shift(id, ["asking"], "running");
    }
  }

  #check(id: string): void {
    this.#step.reads.push({ type: "check", version: this.#version, lookup: this.#lookup(id) });
  }

  #tick(): void {
    const { all, counts } = this.#tasks;
    if (!this.#sweeps.begin(this.#now, all.size, this.#position.keys.size)) return;
    // A broker that is killed can keep a task's ack, and forget that it has removed the message.
    const overdue: string[] = [];
    for (const [id, task] of all) {
      if (task.overdueAt > this.#now) continue;
      overdue.push(id);
      this.#tasks.set(id, { ...task, overdueAt: this.#now + OVERDUE_MS });
    }
    const withLetters = counts.held > 0;
    this.#step.reads.push({ type: "list", version: this.#version, withLetters, overdue });
  }

  /** Looks up the tasks that are not where their state says, and those that the position lacks. */
  #listed({ queued, letters, results }: Listing, version: number): void {
    const unexpected = new Set(results);
    for (const [id, place] of queued) {
      const state = this.#tasks.all.get(id)?.state;
      if (state === undefined) {
        if (isEventTask(id) && !this.#succeeded.has(id)) unexpected.add(id);
      } else if (state === "held") unexpected.add(id);
      else if (place === "later") this.#shift(id, ["running"], "postponed");
      else if (place === "due") this.#shift(id, ["postponed"], "running");
      else if (state !== "waiting") unexpected.add(id);
    }
    const inQueue = new Set(queued.map(([id]) => id));
    const missing: string[] = [];
    for (const [id, task] of this.#tasks.all) {
      if (inQueue.has(id) || !this.#isCurrent(id, version)) continue;
      if (task.state === "held" && letters.has(id) && this.#holdsKey(task)) continue;
      missing.push(id);
    }
    const lookups = [...unexpected, ...missing].map((id) => this.#lookup(id));
    this.#step.reads.push({ type: "sweep", version: this.#version, lookups, missing });
  }

  #swept(findings: readonly Finding[], version: number, isWhole: boolean): void {
    this.#sweeps.end(this.#now);
    this.mayStart = true;
    this.#succeeded.clear();
    for (const finding of findings) {
      const { id, leftover } = finding;
      if (leftover !== undefined) this.#step.moves.push({ type: "remove", id, upTo: leftover });
      if (this.#isCurrent(id, version)) this.#found(finding);
    }
    // An unanswered read may have been that of a key's oldest retry.
    if (!isWhole) return this.#sweeps.hurry(this.#now);
    for (const finding of findings) {
      if (finding.is === "retried" && this.#isCurrent(finding.id, version))
        this.#lineUp(finding.retry);
    }
  }

  #found(finding: Finding): void {
    const task = this.#tasks.all.get(finding.id);
    if (task === undefined) return;
    const { successor, ...stored } = this.#stored(task);
    switch (finding.is) {
      case "queued":
        return this.#shift(finding.id, ["held"], "running");
      case "retried":
        if (this.#holdsKey(task) && task.state !== "waiting") this.#release(task);
        return;
      case "dead":
        if (finding.successor === successor) this.track(task.entry, this.#stored(task));
        else this.#apply(["task", task.entry, { ...stored, successor: finding.successor }]);
        return this.#tasks.set(finding.id, { ...this.#tasks.all.get(finding.id)!, isDead: true });
      case "corrected":
        return this.#corrected(task, { ...stored, id: finding.by }, finding.key);
      case "ended":
        return this.#end(task);
    }
  }

  /** Gives a dead letter's place to its correction, unless that belongs to another key. */
  #corrected(task: Tracked, correction: OpenTask, key = this.#keyOf(task)): void {
    const hasMoved = key !== this.#keyOf(task) && !isMalformed(key);
    if (hasMoved || this.#tasks.all.has(correction.id)) {
      this.#sweeps.hurry(this.#now);
      return this.#end(task);
    }
    this.#tasks.delete(this.#stored(task).id);
    this.#apply(["task", task.entry, correction]);
    if (hasTurn(correction)) this.#release(task);
  }

  /** Lists a retry among the other retries of its key. */
  #lineUp({ key, sequence, task, parent = "", isAside }: Retry): void {
    const replaced = this.#tasks.all.get(parent);
    if (replaced && this.#holdsKey(replaced)) return; // the correction gets its letter's place
    const known = this.#tasks.all.get(task.id);
    if (known) {
      if (!isAside) return;
      // The task has failed and been retried unseen, so it gives way to its key's older retries.
      this.#end(known);
    }
    for (const change of this.#position.retry(key, sequence, task)) this.#apply(change);
  }

  #giveTurns(): void {
    for (const key of this.#position.ready) {
      const change = this.#position.startRetry(key);
      if (change?.[0] !== "task") continue;
      this.#apply(change);
      this.#release({ entry: change[1] });
    }
  }

  /** Lets a retry run that has its key's turn, or cancels it if its event is read again. */
  #release(task: Entry): void {
    const stored = this.#stored(task);
    this.track(task.entry, stored, "running");
    this.#step.moves.push({ type: this.#isRewound(task) ? "cancel" : "release", id: stored.id });
  }

  #end(task: Entry): void {
    this.#tasks.delete(this.#stored(task).id);
    this.#apply(["end", task.entry, 1]);
  }

  #apply(change: Change): void {
    this.#position.apply(change);
    this.#step.changes.push(change);
    if (change[0] === "task") this.track(change[1], change[2]);
  }

  /** Changes the state of a task that keeps its turn. Reads that are under way stay valid. */
  #shift(id: string, from: readonly TaskState[], state: TaskState): void {
    const task = this.#tasks.all.get(id)!;
    if (from.includes(task.state)) this.#tasks.set(id, { ...task, state });
  }

  #lookup(id: string): Lookup {
    const task = this.#tasks.all.get(id);
    if (task === undefined || !this.#mayHoldKey(task)) return { id };
    const { successor } = this.#stored(task);
    const corrections = successor ? [editedTaskId(id), successor] : [editedTaskId(id)];
    return { id, corrections, ...(!this.#rules.waitsForLetters && { onlyDoubtful: true }) };
  }

  /** False if the machine has decided on a task since it asked for a read. */
  #isCurrent(id: string, version: number): boolean {
    return (this.#tasks.all.get(id)?.version ?? 0) <= version;
  }

  /** True if a task's key waits for its dead letter. */
  #holdsKey(task: Tracked): boolean {
    return (this.#rules.waitsForLetters || task.isDead === true) && this.#mayHoldKey(task);
  }

  #mayHoldKey(task: Entry): boolean {
    return !isMalformed(this.#keyOf(task)) && !this.#isRewound(task);
  }

  /** True if a rewind has gone back over a task's events since the task was made. */
  #isRewound(task: Entry): boolean {
    const [first] = spanOf(this.#position.keys.get(task.entry)!);
    const { id, storedAt } = this.#stored(task);
    const epochs = this.#position.epochsRewoundOver(first);
    return epochs.some((epoch) => this.#rules.idOf(epoch, first, storedAt) === id);
  }

  #keyOf(task: Entry): number {
    return this.#stored(task).retry?.key ?? task.entry;
  }

  #stored({ entry }: Entry): OpenTask {
    return this.#position.keys.get(entry)!.task!;
  }
}

type Entry = Pick<Tracked, "entry">;

function storedState(task: OpenTask): TaskState {
  if (!hasTurn(task)) return "waiting";
  return task.successor === undefined ? "running" : "held";
}

/**
 * - `waiting`: a retried dead letter whose key is busy.
 * - `running`: it has its key's turn, and is queued or at a host.
 * - `postponed`: it waits at the broker for a later attempt.
 * - `asking`: it waits for a person.
 * - `held`: it is a dead letter, and its key waits for an operator.
 */
type TaskState = "waiting" | "running" | "postponed" | "asking" | "held";

/** The machine's record of a task that the position lists. */
interface Tracked {
  readonly state: TaskState;
  /** The task's entry in the position. */
  readonly entry: number;
  /** The machine's version when it last decided on the task. An earlier read is out of date. */
  readonly version: number;
  /** The time of that decision. */
  readonly since: number;
  /** When a sweep is to look for a result even though the task is queued. */
  readonly overdueAt: number;
  /** Set if this machine has found a dead letter that holds the key under its own rules. */
  readonly isDead?: true;
}

/** The open tasks of a listener by their ids, with the number in each state. */
class TaskStates {
  readonly counts = { waiting: 0, running: 0, postponed: 0, asking: 0, held: 0 };
  readonly #tasks = new Map<string, Tracked>();

  get all(): ReadonlyMap<string, Tracked> {
    return this.#tasks;
  }

  set(id: string, task: Tracked): void {
    const before = this.#tasks.get(id);
    if (before) this.counts[before.state]--;
    this.counts[task.state]++;
    this.#tasks.set(id, task);
  }

  delete(id: string): void {
    this.counts[this.#tasks.get(id)!.state]--;
    this.#tasks.delete(id);
  }
}
