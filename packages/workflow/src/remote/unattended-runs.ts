import {
  ChurnMap,
  MAX_TIMER_MS,
  onAbort,
  withoutWords,
  type NextAttempt,
  type Wait,
} from "@plexus/core";
import type { CompiledGraph } from "../graph/compiled-graph.ts";
import type { RunState } from "../model/run.ts";
import { failure } from "../runner/failure.ts";
import type { Oversight } from "../model/oversight.ts";
import { graphContract } from "./graph-contract.ts";
import type { GraphMesh, RunLetters, RunReference } from "./graph-port.ts";
import { taskOf } from "./task-thread.ts";
import { ThreadClient } from "./thread-client.ts";

const NAME = "run";
const WAIT_MS = 100;
const nothing = (): void => undefined;

/** Knows which hosted runs no caller waits for. Such a run waits out an outage, and becomes a dead letter if it fails. */
export class UnattendedRuns implements Oversight {
  readonly #mesh: GraphMesh;
  readonly #plan: CompiledGraph["plan"];
  readonly #callers = new ChurnMap<string, number>();
  readonly #work: NonNullable<GraphMesh["tasks"]>["openWork"];
  /** The nodes that pause before their next attempt, by thread. */
  readonly #pauses = new ChurnMap<string, Set<Wait & { end(): void }>>();
  #letters: RunLetters | undefined;

  constructor(mesh: GraphMesh, { plan }: CompiledGraph) {
    this.#mesh = mesh;
    this.#plan = plan;
    this.#work = mesh.tasks?.openWork;
  }

  /** Stores dead letters, and takes their retries until the signal fires. */
  open(until: AbortSignal): void {
    const retry = (ref: RunReference, signal: AbortSignal, id: string) =>
      this.#retry(ref, signal, id);
    this.#letters = this.#mesh.tasks?.failedWork?.({ kind: "run", owner: this.#plan.name, retry });
    onAbort(until, () => this.#letters?.close());
    onAbort(until, this.#mesh.tasks?.reportWaits?.(() => this.#waits()) ?? nothing);
  }

  /** Counts a caller who waits for a thread's run, until the returned function is called. */
  attend(thread: string): () => void {
    this.#callers.set(thread, (this.#callers.get(thread) ?? 0) + 1);
    return () => {
      const left = this.#callers.get(thread)! - 1;
      if (left > 0) this.#callers.set(thread, left);
      else this.#callers.delete(thread);
    };
  }

  awaitedBy(thread: string): ReturnType<Oversight["awaitedBy"]> {
    if (this.#callers.get(thread)) return "caller";
    return taskOf(thread) === undefined ? "nobody" : "task";
  }

  count(): () => void {
    return this.#work?.running("run", this.#plan.name) ?? nothing;
  }

  paused(thread: string, code: string, next: NextAttempt): void {
    const uncount = this.#work?.waiting("run", this.#plan.name, next);
    const pauses = this.#pauses.get(thread) ?? new Set();
    const end = (): void => {
      clearTimeout(timer);
      uncount?.();
      pauses.delete(pause);
      if (pauses.size === 0) this.#pauses.delete(thread);
    };
    const timer = setTimeout(end, Math.min(next.delayMs, MAX_TIMER_MS)).unref();
    const pause = { reason: next.reason!, code, since: next.refusals?.since, end };
    this.#pauses.set(thread, pauses.add(pause));
  }

  ended(thread: string): void {
    for (const pause of this.#pauses.get(thread) ?? []) pause.end();
  }

  /** Yields the oldest pause of each run. */
  *#waits() {
    for (const [pause] of this.#pauses.values()) {
      const { reason, code, since } = pause!;
      yield { kind: "run", name: this.#plan.name, count: 1, reason, code, since } as const;
    }
  }

  async failed(thread: string, state: RunState): Promise<void> {
    if (this.awaitedBy(thread) !== "nobody") return; // a task becomes a dead letter itself
    const { run, tasks } = state;
    const cause = failure(thread, state);
    const { attempt = 1, before = 0 } = tasks.find((task) => task.state.is === "failed") ?? {};
    await this.#letters?.store({
      key: JSON.stringify([thread, run]),
      name: NAME,
      about: `thread ${thread}`, // the deletion of a thread finds its letters by this text
      ref: { thread, run },
      error: this.#plan.forgettable ? withoutWords(cause) : cause,
      attempts: attempt - before,
    });
  }

  async continued(thread: string, run: string): Promise<void> {
    if (taskOf(thread) === undefined)
      await this.#letters?.drop(JSON.stringify([thread, run]), NAME);
  }

  /** Continues the run at its failed node. If it fails again, its owner stores the dead letter again. */
  async #retry({ thread, run }: RunReference, signal: AbortSignal, id: string): Promise<void> {
    const owners = new ThreadClient(this.#mesh, graphContract(this.#plan.name));
    const message = { run, waitMs: WAIT_MS, caller: "none", durability: "sync" } as const;
    // An owner that has not accepted the command yet names no run.
    while (((await owners.tell(thread, "goOn", message, id)) as { run: string }).run === "")
      signal.throwIfAborted();
  }
}
