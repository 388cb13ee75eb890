import type { Effect } from "../model/event.ts";
import type { Plan } from "../model/plan.ts";
import type { Offer, RunState, Task } from "../model/run.ts";
import { ConcurrencyLimiter } from "./concurrency.ts";

/** Tracks which tasks of a step are ready, executing or asleep, and collects the resulting effects. Derived from the run's state. */
export class StepTasks {
  readonly #plan: Plan;
  readonly #run: RunState;
  readonly #prefix: string;
  #limiter: ConcurrencyLimiter;
  /** The number of tasks that have not ended. */
  open = 0;
  /** The number of tasks that are executing or about to execute. */
  busy = 0;
  /** The effects that the current event has produced so far. */
  effects: Effect[] = [];

  constructor(plan: Plan, run: RunState, prefix: string) {
    this.#plan = plan;
    this.#run = run;
    this.#prefix = prefix;
    this.#limiter = new ConcurrencyLimiter(plan);
    this.read();
  }

  /** Rebuilds the counters and the concurrency limiter from the run's tasks. */
  read(): void {
    this.#limiter = new ConcurrencyLimiter(this.#plan);
    this.open = 0;
    this.busy = 0;
    for (const task of this.#run.tasks) {
      const { is } = task.state;
      if (is === "done") continue;
      this.open++;
      if (is === "ready") this.#limiter.queue(task);
      else if (is === "running" || is === "leaving" || is === "inside") this.#limiter.enter(task);
      if (is === "running" || is === "leaving") this.busy++;
    }
  }

  /** Starts ready tasks, within the limits. */
  start(): void {
    for (let task = this.#limiter.next(); task !== undefined; task = this.#limiter.next()) {
      task.state = { is: "running" };
      this.execute(task);
    }
  }

  /** Emits an `execute` effect for a task that already has a slot. */
  execute(task: Task): void {
    this.busy++;
    this.effects.push({ type: "execute", task: this.#prefix + task.id });
  }

  /** Suspends the task until `wake` or `ready` is called, and frees its slot for another task. */
  sleep(task: Task, state: Task["state"], until: number | undefined): void {
    task.state = state;
    this.#limiter.leave(task);
    this.busy--;
    if (until !== undefined) {
      this.effects.push({ type: "timer", task: this.#prefix + task.id, until });
    }
    this.start();
  }

  wake(task: Task, offer: Offer): void {
    task.offer = offer;
    delete task.refusedSince; // the node has got past its outage, so a later one has its own time
    delete task.turn;
    this.ready(task);
  }

  ready(task: Task): void {
    task.state = { is: "ready" };
    this.#limiter.queue(task);
    this.start();
  }

  /** Gives the task its final state, and frees its slot. */
  end(task: Task, state: Task["state"]): void {
    task.state = state;
    this.#limiter.leave(task);
    this.busy--;
    this.open--;
  }

  abort(task: Task): void {
    if (task.state.is !== "running" && task.state.is !== "leaving") return;
    this.effects.push({ type: "abort", task: this.#prefix + task.id });
  }
}
