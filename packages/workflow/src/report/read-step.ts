import { MeshError, isListed, type Checkpointer, type WireError } from "@plexus/core";
import type { ThreadEvent } from "../model/event.ts";
import { locate, type Located } from "../model/task-lookup.ts";
import { viewOf } from "../runner/state-view.ts";
import { decodeEvents } from "../storage/record.ts";
import { UNREDUCED, sourcelessReader } from "./sourceless.ts";
import type { RunStep } from "./steps.ts";

/** A failure, effect, question, answer or wait within a step. */
type Happening = {
  readonly what: "failed" | "effect" | "asked" | "answered" | "waited";
  readonly name?: string;
  readonly value: unknown;
};

/** The input, output and events of one step. */
export interface StepReport {
  /** The state as the node saw it, or the input of its `Send`. */
  readonly input: unknown;
  /** The channels in `input` whose values cannot be computed without the graph's reducers. */
  readonly unreduced: readonly string[];
  /** The node's writes, by channel. */
  readonly output?: unknown;
  /** The error of the step's last failed attempt. */
  readonly error?: WireError;
  /** The stack traces of that error and its causes, for display. */
  readonly stack?: string | undefined;
  readonly happened: readonly (Happening & { readonly at: number })[];
}

/** Reads the details of one step of a run that `readRun` has listed. */
export async function readStep(
  store: Checkpointer,
  thread: string,
  { task, from, to }: Pick<RunStep, "task" | "from" | "to">,
): Promise<StepReport> {
  const stored = await store.read(thread, { upTo: to, behind: from + 1 });
  const reader = sourcelessReader(stored);
  const happened: StepReport["happened"][number][] = [];
  const outcome: { output?: unknown; error?: WireError; stack?: string | undefined } = {};
  for (const recorded of decodeEvents(stored.records)) {
    const { event, position, at } = recorded;
    if (position <= from) reader.apply(recorded);
    else if ("task" in event && event.task === task) {
      if (event.type === "done") outcome.output = event.result.writes;
      if (event.type === "failed") outcome.error = event.error;
      if (event.type === "failed" && (event.stack ?? outcome.stack)) outcome.stack = event.stack;
      if (event.type === "failed" && event.instead) outcome.output = event.instead.writes;
      const happening = happeningOf(event);
      if (happening) happened.push({ at, ...happening });
    }
  }
  const located = locate(reader.plan, reader.run, task);
  if (located === undefined) {
    throw new MeshError("NO_RUN", `Thread ${thread} has no step ${task} at checkpoint ${from}.`);
  }
  return { ...inputOf(located), ...outcome, happened };
}

function inputOf({ plan, run, task }: Located): Pick<StepReport, "input" | "unreduced"> {
  if (task.undoes) return { input: task.undoes.stopped ?? task.undoes.update, unreduced: [] };
  if (task.sent) return { input: task.sent.input, unreduced: [] };
  const input = { ...viewOf(plan, plan.nodes.get(task.node)!, run.values) };
  return { input, unreduced: plan.publicKeys.filter((key) => input[key] === UNREDUCED) };
}

function happeningOf(event: ThreadEvent): Happening | undefined {
  if (event.type === "failed" && !event.isCheck) {
    return { what: "failed", name: event.error.code, value: event.error.message };
  }
  if (event.type === "effect" && isListed(event.name))
    return { what: "effect", name: event.name, value: event.value };
  if (event.type === "answer") return { what: "answered", value: event.value };
  if (event.type !== "waits") return undefined;
  const { wait } = event;
  if (wait.kind === "interrupt") return { what: "asked", value: wait.value };
  const value = wait.kind === "event" ? { event: wait.name } : { until: new Date(wait.until) };
  return { what: "waited", value };
}
