import {
  asRecorded,
  fingerprint,
  forTenant,
  settledWithin,
  MeshError,
  WorkEnd,
  withinRequest,
} from "@plexus/core";
import { countOf } from "../engine/schedule.ts";
import { questionKey } from "../model/interrupt.ts";
import type { Plan } from "../model/plan.ts";
import { tenantOf, type RunState, type Wait } from "../model/run.ts";
import { locate, waitingTasks } from "../model/task-lookup.ts";
import { Execution, type Host } from "./execute.ts";
import { Suspension } from "../waits/suspension.ts";
import { asStep } from "./traced-step.ts";

/** How long a node may take to reach its wait again. */
const DRY_RUN_MS = 5_000;

/** Lists the questions and waits for events that have no deadline. */
export function untimedWaits(run: RunState) {
  return [...waitingTasks(run)].flatMap(({ id, task }) => {
    if (task.state.is !== "waiting" || task.state.wait.until !== undefined) return [];
    return { id, task, wait: task.state.wait, key: questionKey(run, id, task.state.wait) };
  });
}

/** Executes a waiting node from its records, to learn its wait's deadline. Starts no effect and records nothing, so the wait stays open. */
export async function deadlineOf(
  { id, wait }: { readonly id: string; readonly wait: Wait },
  { plan, run, thread, host }: { plan: Plan; run: RunState; thread: string; host: Host },
): Promise<number | undefined> {
  const located = locate(plan, run, id)!;
  const execution = new Execution(id, located, host, {
    ...host,
    thread,
    run: run.run,
    step: located.run.step,
    visits: countOf(located.run.visits, located.task.node),
    stored: () => Promise.reject(new Suspension("a dry run starts no effect")), // every new effect awaits this first
    note: ({ value }) => Promise.resolve(value),
    workEnd: new WorkEnd(),
    copy: asRecorded,
    offer() {},
    betweenEffects() {},
    tell() {},
  });
  let reached: Wait | undefined;
  const execute = () =>
    asStep({ graph: plan.name, thread, run: run.run, step: id }, async () => {
      const outcome = await forTenant(tenantOf(run), () => execution.run());
      if (outcome.type === "waits") reached = outcome.wait;
    });
  const budgets = run.spending?.run === run.run ? run.spending.budgets : [];
  await settledWithin(withinRequest(budgets, execute), DRY_RUN_MS);
  if (reached && subjectOf(reached) === subjectOf(wait)) return reached.until;
  // As at a handover, FENCED tells a node that still executes to leave its child tasks alone.
  execution.context.abort(new MeshError("FENCED", "The dry run has ended."));
  const text = `Node ${located.task.node} on thread ${thread} did not reach the same wait from its recorded effects, so no timeout was applied. Answer, signal or cancel the run.`;
  throw new MeshError("GRAPH_CHANGED", text);
}

function subjectOf(wait: Wait): string {
  return fingerprint([wait.kind, "name" in wait && wait.name, "value" in wait && wait.value]);
}
