import { settledWithin, toMeshError, type MeshError } from "@plexus/core";
import type { ThreadStore, ThreadSummary } from "@plexus/mesh";
import { readRun, type RunStep } from "@plexus/workflow";

/** A workflow thread as cached for the console's list of runs. */
export interface ListedRun {
  readonly graph: string;
  summary: ThreadSummary;
  /** The step that held the run up when it was last examined. `examined` is the thread's position at that time. */
  step?: RunStep | undefined;
  examined?: number;
  /** When the run was last examined, or else first seen. */
  lookedAt: number;
}

/** The first request waits this long, then shows only the newest runs, and the tab asks for the rest. */
const FIRST_MS = 200;
/** All threads are reread at this interval, because deleting or forgetting a thread produces no change event. */
const ALL_AGAIN_MS = 120_000;
const AFTER_FAILURE_MS = 10_000;
const LAST_RECORDS = 20;
const MOST = 100_000;

/** Caches the threads of one graph, which are read once in full and then incrementally. */
export class GraphRuns {
  runs = new Map<string, ListedRun>();
  /** The error that prevents reading the threads. */
  problem: MeshError | undefined;
  readonly name: string;
  readonly #store: ThreadStore;
  #sequence: number | undefined;
  #previewed = false;
  #allAt = 0;
  #failedAt = 0;
  #updating: Promise<void> | undefined;

  constructor(name: string, store: ThreadStore) {
    this.name = name;
    this.#store = store;
  }

  /** True while only the newest threads have been loaded. */
  get reading(): boolean {
    return this.#sequence === undefined && this.problem === undefined;
  }

  async refresh(): Promise<void> {
    if (Date.now() - this.#failedAt < AFTER_FAILURE_MS) return;
    this.#updating ??= this.#update().finally(() => (this.#updating = undefined));
    await settledWithin(this.#updating, FIRST_MS);
  }

  /** Finds the step that holds a run up. A read error is ignored here, because the run's own page shows it. */
  async examine(run: ListedRun): Promise<void> {
    const { thread, position } = run.summary;
    const range = { checkpoint: position, from: position - LAST_RECORDS };
    const report = await readRun(this.#store, thread, range).catch(() => undefined);
    run.step = report && likelyFailedStep(report.steps, report.state.run);
    run.examined = position;
    run.lookedAt = Date.now();
  }

  async #update(): Promise<void> {
    try {
      const newest = this.#previewed ? undefined : await this.#store.preview();
      this.#previewed = true;
      if (newest) {
        this.#take(newest);
        this.problem = undefined;
        return;
      }
      const isDue = Date.now() - this.#allAt > ALL_AGAIN_MS;
      const news = await this.#store.changes(isDue ? undefined : this.#sequence);
      if (news.all) this.#allAt = Date.now();
      this.#take(news.threads, news.all ? new Map() : this.runs);
      this.#sequence = news.sequence;
      this.problem = undefined;
    } catch (error) {
      this.problem = toMeshError(error);
      this.#failedAt = Date.now();
    }
  }

  #take(threads: readonly ThreadSummary[], into = this.runs): void {
    const lookedAt = Date.now();
    for (const summary of threads.toSorted((a, b) => a.at - b.at).slice(-MOST)) {
      const run = this.runs.get(summary.thread) ?? { graph: this.name, summary, lookedAt };
      into.set(summary.thread, Object.assign(run, { summary }));
    }
    this.runs = into;
  }
}

/** The unfinished step of a run that has failed most often, or the innermost step if none has failed. */
export function likelyFailedStep(steps: readonly RunStep[], run: string): RunStep | undefined {
  return steps
    .filter((step) => step.run === run && step.state !== "done" && step.state !== "tolerated")
    .toSorted(
      (a, b) =>
        Number(a.state === "failed") - Number(b.state === "failed") || a.failures - b.failures,
    )
    .at(-1);
}
