import { isMeshError, type Checkpointer } from "@plexus/core";
import type { Plan } from "../model/plan.ts";
import { isOver } from "../model/task.ts";
import { continuationOf } from "../storage/continuation.ts";
import type { Migration } from "../storage/migration.ts";

/** An unfinished run that a version of its graph cannot continue. */
export interface StuckRun {
  readonly thread: string;
  /** The graph version that recorded the run. Absent if the run cannot be read at all. */
  readonly version?: string;
  readonly problems: readonly string[];
}

/** The result of checking whether one version of a graph can continue the unfinished runs. */
export interface RunsCheck {
  readonly graph: string;
  readonly version: string;
  /** The number of runs checked. */
  readonly checked: number;
  /** False if the time ran out before all runs were checked. */
  readonly complete: boolean;
  /** The number of checked runs that this version cannot continue. */
  readonly stuck: number;
  /** The first 20 stuck runs. */
  readonly runs: readonly StuckRun[];
}

const NAMED = 20;
const MAX_PROBLEMS = 3;
const MAX_PROBLEM_LENGTH = 300;

/** Checks the unfinished threads, `atOnce` at a time and for at most `forMs`. Executes and records nothing. */
export async function checkRuns(
  plan: Plan,
  migrations: readonly Migration[],
  store: Checkpointer,
  { forMs, atOnce }: { readonly forMs: number; readonly atOnce: number },
): Promise<RunsCheck> {
  const time = AbortSignal.timeout(forMs);
  const threads = (store.underWay?.(time) ?? store.list())[Symbol.asyncIterator]();
  const runs: StuckRun[] = [];
  let [checked, stuck, complete] = [0, 0, true];
  const work = async (): Promise<void> => {
    for (let next = await threads.next(); !time.aborted; next = await threads.next()) {
      if (next.done) return;
      const found = await tryRun(plan, migrations, store, next.value);
      checked++;
      if (found !== undefined && stuck++ < NAMED) runs.push(found);
    }
    complete = false;
  };
  await Promise.all(Array.from({ length: atOnce }, work));
  return { graph: plan.name, version: plan.version, checked, complete, stuck, runs };
}

/** Returns why this version of the graph cannot continue a thread's run, or undefined if it can. */
export async function tryRun(
  plan: Plan,
  migrations: readonly Migration[],
  store: Checkpointer,
  thread: string,
): Promise<StuckRun | undefined> {
  const stored = await store.read(thread).catch((error: unknown) => {
    if (isMeshError(error, "FORGOTTEN")) return undefined;
    throw error;
  });
  try {
    const found = stored && continuationOf(stored, plan, migrations, true);
    if (found?.is !== "stuck" || isOver(found.run)) return undefined;
    return { thread, version: found.recorded.version, problems: brief(found.problems) };
  } catch (error) {
    return { thread, problems: brief([String(error)]) };
  }
}

function brief(problems: readonly string[]): string[] {
  return problems
    .slice(0, MAX_PROBLEMS)
    .map((one) => one.replaceAll(/\s+/g, " ").slice(0, MAX_PROBLEM_LENGTH).toWellFormed());
}

/** Summarizes a check in a sentence or two. Undefined if all runs can continue. */
export function describeStuck(check: RunsCheck): string | undefined {
  const { graph, version, checked, complete, stuck, runs } = check;
  if (stuck === 0) return undefined;
  const alike = Map.groupBy(runs, (run) => {
    const of = run.version === undefined ? "" : `version ${run.version}: `;
    return of + run.problems.join("; ");
  });
  const named = [...alike].map(
    ([why, all]) => `${all.map((run) => run.thread).join(", ")} (${why})`,
  );
  const more = stuck > runs.length ? `, and ${stuck - runs.length} more` : "";
  const rest = complete ? "" : " Further runs were not checked in time.";
  return `Version ${version} of graph ${graph} cannot continue ${stuck} of ${checked} waiting runs: ${named.join(", ")}${more}.${rest}`;
}
