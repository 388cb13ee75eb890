import { ignoring, type DelayedCommand, type ThreadCall } from "@plexus/core";
import type { CompiledGraph } from "../graph/compiled-graph.ts";
import type { InvokeOptions, RunResult } from "../runner/graph-options.ts";
import type { GraphCommands } from "./graph-contract.ts";

export type Begin = (runOptions: InvokeOptions) => Promise<RunResult<unknown>>;

const CANCELED_EARLY = "The run was canceled before it began.";

export const keyOf = (thread: string, id: string): string => `${thread}\0${id}`;

/** Applies admission control: a saturated process queues the call. Meanwhile the caller is told that it is not accepted yet. */
export function admitted({ admit }: ThreadCall, begin: Begin): Begin {
  return (runOptions) => {
    const waiting = admit?.(runOptions.detach!);
    return waiting?.then(() => begin(runOptions)) ?? begin(runOptions);
  };
}

/** Lets a cancel refuse the calls of `invoke` that it overtakes, which wait for memory, for the processor or for their upload. */
export class DelayedRuns {
  /** For each thread, settles when its cancels have decided which calls they refuse. */
  readonly #deciding = new Map<string, Promise<unknown>>();

  /** Like {@link admitted}, but rejects with `CANCELED` if a cancel has overtaken the call. */
  admitted(call: ThreadCall, begin: Begin): Begin {
    const unlessCanceled: Begin = async (runOptions) => {
      while (this.#deciding.has(call.thread)) await this.#deciding.get(call.thread);
      call.delayed?.assertWanted(call);
      return begin(runOptions);
    };
    return admitted(call, unlessCanceled);
  }

  /** Cancels the thread's run. If none is in progress, cancels the calls that wait to begin one. */
  cancel(
    graph: CompiledGraph,
    { reason, run, question }: GraphCommands["cancel"],
    call: ThreadCall,
  ): Promise<boolean> {
    const { thread, id } = call;
    const ofRun = graph.cancel(thread, reason, { id, question, ...(run && { run }) });
    const overtaken = question ? [] : overtakenBy(call, run);
    if (overtaken.length === 0) return ofRun;
    const outcome = ofRun.then(async (isCanceled) => {
      if (isCanceled) return true;
      // A call that repeats the id of the last run only asks for its result.
      const last = await graph.getState(thread).catch(ignoring("NO_RUN"));
      const meant = overtaken.filter(({ names }) => !names.some((name) => name === last?.run));
      await call.delayed?.refuse(meant, id, CANCELED_EARLY);
      return meant.length > 0;
    });
    const deciding = Promise.allSettled([this.#deciding.get(thread), outcome]).finally(() => {
      if (this.#deciding.get(thread) === deciding) this.#deciding.delete(thread);
    });
    this.#deciding.set(thread, deciding);
    return outcome;
  }
}

/** The delayed calls that a cancel means. A repeated cancel means only those that it has refused before. */
function overtakenBy({ thread, id, delayed }: ThreadCall, run?: string): DelayedCommand[] {
  const all = delayed?.of(thread) ?? [];
  const own = all.filter(({ refusal }) => refusal?.by === id);
  return own.length > 0
    ? own
    : all.filter(({ refusal, names }) => !refusal && (!run || names.includes(run)));
}

/** Resolves when the next owner would refuse the call that begins this run too. */
export async function refuseRun(call: ThreadCall, run: string | undefined): Promise<void> {
  await call.delayed?.refuse(overtakenBy(call, run), call.id, CANCELED_EARLY);
}
