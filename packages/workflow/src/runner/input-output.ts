import type { RouteContext } from "../model/context.ts";
import { copiedValue } from "../model/growing-list.ts";
import { parseOrThrow } from "../model/parse.ts";
import type { Exits, Plan } from "../model/plan.ts";
import type { Target, Writes } from "../model/run.ts";
import type { Goto } from "../model/command.ts";
import { after, checkWrites, publicValues, targetsOf } from "./state-view.ts";

/** Calls the routers of a node and returns their targets. Returns synchronously if all routers do. */
export function route(
  { routes }: Exits,
  from: string,
  view: () => unknown,
  context: RouteContext,
): Target[] | Promise<Target[]> {
  if (routes.length === 0) return [];
  const decided = routes.map((one) => one.decide(view(), context));
  const read = (gotos: readonly Goto[]): Target[] =>
    routes.flatMap(({ targets, labels }, i) =>
      targetsOf(`A conditional edge of ${from}`, gotos[i]!, targets, "its targets", labels),
    );
  return decided.some((one) => one instanceof Promise)
    ? Promise.all(decided.map(async (one) => one)).then(read)
    : read(decided as Goto[]);
}

/** Checks a graph's input. Throws `INVALID_INPUT`. */
export function checkInput(plan: Plan, input: unknown): Writes {
  const who = `The input of graph ${plan.name}`;
  const update = plan.input ? parseOrThrow(plan.input, input, "INVALID_INPUT", who) : input;
  return checkWrites(plan, who, update, undefined, "INVALID_INPUT");
}

/** The state that the routers of START see: the public values with the input applied. */
export function startView(plan: Plan, values: Record<string, unknown>, writes: Writes): unknown {
  return publicValues(plan, values, after(writes));
}

/** Computes a run's output from its channel values. Throws `INVALID_OUTPUT`. */
export function outputOf(plan: Plan, values: Record<string, unknown>): unknown {
  const all = publicValues(plan, values, copiedValue);
  if (plan.output === undefined) return all;
  return parseOrThrow(plan.output, all, "INVALID_OUTPUT", `The output of graph ${plan.name}`);
}
