import { isMeshError, type StoredThread } from "@plexus/core";
import { outputOf } from "../runner/input-output.ts";
import type { CompiledGraph } from "../graph/compiled-graph.ts";
import { replacedError } from "../runner/run-commands.ts";
import type { GraphCommands, RunStatusReply } from "./graph-contract.ts";
import { copiedValue } from "../model/growing-list.ts";
import type { HistoryOptions, StateSnapshot } from "../runner/history.ts";
import { interruptsOf, type Interrupt } from "../model/interrupt.ts";
import type { Plan } from "../model/plan.ts";
import { barePlan } from "../model/recorded-graph.ts";
import { readThread } from "../storage/thread.ts";
import { publicValues } from "../runner/state-view.ts";

const PAGE = 1_000;

/**
 * Yields a thread's checkpoints, newest first. Reads the records, and falls back to the thread's owner if reducers are needed.
 * @param tell asks the thread's owner for a page. Undefined if the caller has the graph itself.
 */
export async function* readCheckpoints(
  recorded: Pick<CompiledGraph, "checkpoints">,
  tell: ((page: GraphCommands["history"]) => Promise<unknown>) | undefined,
  thread: string,
  { limit = Infinity, before = Infinity, values = true }: HistoryOptions,
): AsyncGenerator<StateSnapshot, void> {
  let left = limit;
  let behind = before;
  try {
    for await (const one of recorded.checkpoints(thread, { limit, before, values })) {
      yield one;
      left--;
      behind = one.checkpoint;
    }
    return;
  } catch (error) {
    if (tell === undefined || !isMeshError(error, "GRAPH_CHANGED")) throw error;
  }
  while (left > 0) {
    // Ask the owner for the page that follows the last checkpoint yielded.
    const asked = { limit: Math.min(left, PAGE), before: behind, values };
    const page = (await tell(asked)) as StateSnapshot[];
    if (page.length === 0) return;
    yield* page;
    left -= page.length;
    behind = page.at(-1)!.checkpoint;
  }
}

/** Reads from the records a result that was too large for the reply. `plan` is undefined if the caller has only the graph's name. */
export function restOf(
  { run, status }: RunStatusReply,
  thread: string,
  stored: StoredThread,
  plan: Plan | undefined,
  name: string,
): { readonly output: unknown; readonly interrupts: readonly Interrupt[] } {
  const reader = readThread(plan ?? barePlan(name), stored);
  const { run: state } = reader;
  const known = plan ?? reader.plan;
  if (state.run !== run) throw replacedError(thread, run);
  if (status !== "waiting") return { output: outputOf(known, state.values), interrupts: [] };
  const output = publicValues(known, state.values, copiedValue);
  return { output, interrupts: interruptsOf(state) };
}
