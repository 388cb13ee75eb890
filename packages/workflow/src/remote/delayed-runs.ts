import { BoundedMap, MeshError, ignoring, type ThreadCall } from "@plexus/core";
import type { CompiledGraph } from "../graph/compiled-graph.ts";
import type { InvokeOptions, RunResult } from "../runner/graph-options.ts";
import type { GraphCommands } from "./graph-contract.ts";

export type Begin = (runOptions: InvokeOptions) => Promise<RunResult<unknown>>;

interface Delayed {
  readonly thread: string;
  readonly id: string;
  untilMs: number;
  /** Set once a cancel has overtaken the call. Resolves to true if that cancel applies to it. */
  isCanceled?: Promise<boolean>;
}

const MAX_DELAYED = 10_000;
/** A caller that still waits for memory repeats its command within this time. */
const KEEP_MS = 60_000;

export const keyOf = (thread: string, id: string): string => `${thread}\0${id}`;
const canceledEarly = () => new MeshError("CANCELED", "The run was canceled before it began.");

/** Applies admission control: a saturated process queues the call. Meanwhile the caller is told that it is not accepted yet. */
export function admitted({ admit }: ThreadCall, begin: Begin, onWait?: () => void): Begin {
  return (runOptions) => {
    const waiting = admit?.(runOptions.detach!);
    if (waiting) onWait?.();
    return waiting?.then(() => begin(runOptions)) ?? begin(runOptions);
  };
}

/** The calls of `invoke` that wait for memory or for the processor. A cancel does not wait, so it marks the calls that it overtakes. */
export class DelayedRuns {
  readonly #all = new BoundedMap<string, Delayed>(MAX_DELAYED);

  add(thread: string, id: string): void {
    const one = this.#take(thread, id) ?? { thread, id, untilMs: 0 };
    one.untilMs = performance.now() + KEEP_MS;
    this.#all.set(keyOf(thread, id), one);
  }

  /** Like {@link admitted}, but rejects with `CANCELED` if a cancel has overtaken the call. */
  admitted(call: ThreadCall, begin: Begin): Begin {
    const unlessCanceled: Begin = (runOptions) =>
      this.#take(call.thread, call.id)?.isCanceled?.then((isCanceled) => {
        if (isCanceled) throw canceledEarly();
        return begin(runOptions);
      }) ?? begin(runOptions);
    return admitted(call, unlessCanceled, () => this.add(call.thread, call.id));
  }

  /** Cancels the thread's run. If none is in progress, cancels the calls that wait to begin one. */
  async cancel(
    graph: CompiledGraph,
    { reason, run, question }: GraphCommands["cancel"],
    { thread, id, refuseUploads }: ThreadCall,
  ): Promise<boolean> {
    const ofRun = graph.cancel(thread, reason, { id, question, ...(run && { run }) });
    if (question) return ofRun;
    if (run) refuseUploads?.("invoke", canceledEarly(), run);
    // A call that repeats the id of the last run only asks for its result.
    const applies = async (one: Delayed): Promise<boolean> =>
      !(await ofRun) && (await graph.getState(thread).catch(ignoring("NO_RUN")))?.run !== one.id;
    const outcomes = [ofRun];
    for (const [key, one] of this.#all) {
      if (one.untilMs < performance.now()) this.#all.delete(key);
      else if (one.thread === thread && (run ?? one.id) === one.id) {
        const outcome = one.isCanceled?.then((was) => was || applies(one)) ?? applies(one);
        one.isCanceled = outcome.catch(() => false);
        outcomes.push(outcome);
      }
    }
    const found = await Promise.all(outcomes);
    if (!found[0] && !run && refuseUploads?.("invoke", canceledEarly())) return true;
    return found.includes(true);
  }

  #take(thread: string, id: string): Delayed | undefined {
    if (this.#all.size === 0) return undefined;
    const one = this.#all.get(keyOf(thread, id));
    this.#all.delete(keyOf(thread, id));
    return one && one.untilMs >= performance.now() ? one : undefined;
  }
}
