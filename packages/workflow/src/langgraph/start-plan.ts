import { MeshError, isObject } from "@plexus/core";
import { answeredInterrupt } from "../model/interrupt.ts";
import type { Run } from "./journal.ts";
import type { ThreadLease } from "./thread-lease.ts";
import type { LangGraph, OpenQuestion, ThreadState } from "./thread-state.ts";

/** A request to a thread: start a new run with an input, or continue the last run. */
export type Ask =
  | { readonly input: unknown }
  | { readonly resume: unknown; readonly interrupt: string | undefined };

/** The plan for executing a request: the input to give LangGraph, or the outcome if it is already known. */
export interface StartPlan {
  /** The input for LangGraph. Null continues from the last checkpoint. */
  readonly input: unknown;
  /** The id of the interrupt that the request answers. */
  readonly answers?: string;
  /** The run record to store in the thread's index. */
  readonly run?: Run;
  /** Set if an earlier execution has already finished the request. `open` is undefined if the run has completed. */
  readonly outcome?: { readonly values: unknown; readonly open: OpenQuestion[] | undefined };
}

/** Mimics LangGraph's `Command` with `resume`. LangGraph recognizes it by `lg_name`, but would treat a plain object as an input. */
class Answer {
  readonly lg_name = "Command";
  readonly resume: Readonly<Record<string, unknown>>;

  /** Always keys the answer by interrupt id, because earlier versions of LangGraph lose unkeyed answers that are false or empty. */
  constructor(interrupt: string, answer: unknown) {
    this.resume = { [interrupt]: answer };
  }
}

/** Plans a request that no host has executed before. Throws `INVALID_INPUT` or `NO_RUN`. */
export function fresh(
  agent: string,
  thread: string,
  ask: Ask,
  state: ThreadState | undefined,
): StartPlan {
  if ("input" in ask) return { input: assertInput(ask.input) };
  if (state === undefined) {
    throw new MeshError("NO_RUN", `${agent} knows nothing of thread ${thread}.`);
  }
  if (ask.resume === undefined) {
    if (state.next.length > 0) return { input: null };
    throw new MeshError("NO_RUN", `On thread ${thread} there is no run to continue.`);
  }
  const ids = state.open.map(({ id }) => id);
  const which = answeredInterrupt(thread, ids, ask.interrupt);
  return { input: new Answer(which, ask.resume), answers: which };
}

/**
 * Plans a request on a thread that records its runs. A redelivered task continues its run, and so does a repeat of a call whose run was
 * interrupted. Neither gives the graph an input or an answer that is already stored.
 */
export function planStart(
  agent: string,
  graph: LangGraph,
  { thread, previous }: ThreadLease,
  own: Pick<Run, "id" | "task">,
  ask: Ask,
  state: ThreadState | undefined,
): StartPlan {
  const repeated = previous?.id === own.id && (own.task !== undefined || !previous.ended);
  if (repeated && state !== undefined) {
    const { values, open, next, checkpoint, marks } = state;
    const moved = checkpoint !== previous.from;
    const onward = { input: null, run: previous };
    if (previous.ended === "completed") return { ...onward, outcome: { values, open: undefined } };
    // Do not continue at a breakpoint: LangGraph would take that as permission to pass it.
    if (previous.ended === "waiting" || (moved && stopsBefore(graph, next))) {
      return { ...onward, outcome: { values, open } };
    }
    if (!("input" in ask)) {
      const unanswered = previous.asked === undefined ? undefined : marks.get(previous.asked);
      if (unanswered === undefined) return onward;
      return { input: new Answer(unanswered, ask.resume), run: previous };
    }
    if (moved) return onward;
  }
  const begun = fresh(agent, thread, ask, state);
  const asked = begun.answers && [...state!.marks].find(([, id]) => id === begun.answers)?.[0];
  return { ...begun, run: { ...own, from: state?.checkpoint, asked } };
}

function stopsBefore({ interruptBefore: nodes }: LangGraph, next: readonly string[]): boolean {
  const stops = (node: string) => nodes === "*" || (Array.isArray(nodes) && nodes.includes(node));
  return next.some((node) => node !== "__start__" && stops(node));
}

/** Rejects inputs that would steer the run: LangGraph executes a Command, and treats a missing input as a resumption. */
function assertInput(input: unknown): unknown {
  if (input === undefined || input === null || (isObject(input) && "lg_name" in input)) {
    throw new MeshError(
      "INVALID_INPUT",
      "A run begins with an input that is data, and no command.",
    );
  }
  return input;
}
