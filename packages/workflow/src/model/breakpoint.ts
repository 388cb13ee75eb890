import { MeshError } from "@plexus/core";
import { nodeAt, type Plan } from "./plan.ts";
import type { Breakpoints, RunState, Task } from "./run.ts";
import { isOver } from "./task.ts";

/** Breakpoints pause a run until `invoke(null, { thread })`. While it is paused, you can read its state or call `updateState`. */
export interface BreakpointOptions {
  /** Pause before these nodes run. Name a node of a subgraph as `<node>/<name>`. `*` means every node of the graph. */
  readonly interruptBefore?: "*" | readonly string[];
  /** Pause after the step of these nodes completes, unless that step ends the run. */
  readonly interruptAfter?: "*" | readonly string[];
}

/** Copies the breakpoint options that are set, in `options` or else in `defaults`. */
export function breakpointsIn(
  options: BreakpointOptions,
  defaults: BreakpointOptions = {},
): BreakpointOptions {
  const interruptBefore = options.interruptBefore ?? defaults.interruptBefore;
  const interruptAfter = options.interruptAfter ?? defaults.interruptAfter;
  return { ...(interruptBefore && { interruptBefore }), ...(interruptAfter && { interruptAfter }) };
}

/** Reads the breakpoints from the options, or returns undefined if there are none. Throws `code` if one names an unknown node. */
export function breakpointsOf(
  plan: Plan,
  { interruptBefore, interruptAfter }: BreakpointOptions,
  code: "INVALID_CONTRACT" | "INVALID_INPUT",
): Breakpoints | undefined {
  if (interruptBefore === undefined && interruptAfter === undefined) return undefined;
  const before = [interruptBefore ?? []].flat();
  const after = [interruptAfter ?? []].flat();
  if (before.length === 0 && after.length === 0) return undefined;
  for (const name of [...before, ...after]) {
    if (name !== "*" && nodeAt(plan, name.split("/")) === undefined) {
      throw new MeshError(
        code,
        `Graph ${plan.name}: a breakpoint is at ${name}, which is no node.`,
      );
    }
  }
  return { before, after };
}

/** Whether the run should pause between two steps. `path` is the prefix of the subgraph, or "" for the outermost graph. */
export function pausesAt(
  { before, after }: Breakpoints,
  path: string,
  ended: readonly Task[],
  due: readonly Task[],
): boolean {
  const named = (names: readonly string[], { node }: Task): boolean =>
    names.includes(path + node) || (path === "" && names.includes("*"));
  return ended.some((task) => named(after, task)) || due.some((task) => named(before, task));
}

/** The nodes that are paused at a breakpoint, including those in active subgraphs. */
export function pausedNodes(run: RunState, path = ""): string[] {
  if (isOver(run)) return [];
  if (run.paused) return run.tasks.map(({ node }) => path + node);
  return run.tasks.flatMap(({ node, state }) =>
    state.is === "inside" ? pausedNodes(state.child, `${path}${node}/`) : [],
  );
}
