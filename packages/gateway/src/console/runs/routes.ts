import { isConversation } from "@plexus/core";
import { diffStates, readStep, type RunReport, type RunStep } from "@plexus/workflow";
import { z } from "zod";
import { pageNumber, paged } from "../frame/paging.ts";
import { read, type Backend } from "../frame/route.ts";
import { runActions, thread, threadAt } from "./actions.ts";
import { RunCosts, tracedCosts } from "./costs.ts";
import { byNode, keyOf } from "./figures.ts";
import { likelyFailedStep } from "./graph-runs.ts";
import { RunList } from "./list.ts";
import { RunReports, type RunAddress } from "./reports.ts";

const STEPS = 15;
/** Maximum number of items shown for each list that can have thousands of entries in one run. */
const SHOWN = 50;

const text = z.string().max(1_024).optional();
const position = z.number().int().min(0);
const pageIfAny = z.coerce.number().int().min(1).optional().catch(undefined);

/** The routes of the Runs page. */
export function runRoutes({ mesh }: Backend) {
  const list = new RunList(mesh);
  const reports = new RunReports(mesh, list);
  const side = async (address: RunAddress) => {
    const report = await reports.get(address);
    return [
      overviewOf(report, await RunCosts.of(mesh, address)),
      { values: await reports.values(address) },
    ] as const;
  };
  return {
    "runs/list": read(z.object({ graph: text, state: text, q: text, page: pageNumber }), (query) =>
      list.page(query),
    ),
    "runs/repeating": read(z.object({ page: pageNumber }), ({ page }) => list.repeating(page)),
    "runs/show": read(
      threadAt.extend({ node: text, step: text, page: pageIfAny }),
      async (input) => {
        const [report, costs] = await Promise.all([reports.get(input), RunCosts.of(mesh, input)]);
        const priced = (one: RunStep) => ({ ...one, ...costs.cost(one) });
        const { state, shapes, chosen, since, unreadable, retriable, status } = report;
        const steps = report.steps.filter(({ node }) => (input.node ?? node) === node);
        const step =
          steps.find((one) => keyOf(one) === input.step) ??
          likelyFailedStep(steps, state.run) ??
          steps.at(-1);
        const page = input.page ?? Math.floor(steps.indexOf(step!) / STEPS) + 1;
        const shown = paged(steps, page, STEPS);
        const isOpen = ["running", "waiting"].includes(state.status);
        return {
          ...overviewOf(report, costs),
          shapes,
          chosen,
          since,
          unreadable,
          checkpoint: state.checkpoint,
          paused: state.paused?.slice(0, SHOWN),
          waits: state.waits.slice(0, SHOWN),
          hosted: reports.isHosted(input.graph),
          resumable: retriable || state.paused !== undefined || (status === "forked" && isOpen),
          talks: Object.values(state.values).some(isConversation),
          steps: { ...shown, rows: shown.rows.map(priced) },
          step: step && priced(step),
          calls: step ? costs.calls(step).slice(0, SHOWN) : [],
        };
      },
    ),
    "runs/step": read(
      thread.extend({ task: z.string(), from: position, to: position }),
      async (step) => {
        const found = await readStep(await list.storeOf(step.graph), step.id, step);
        // Hosts report only the state of the outermost graph.
        const channels = step.task.includes("/") ? [] : found.unreduced;
        const told = await reports.reduced({ ...step, checkpoint: step.from }, channels);
        return {
          ...found,
          input: channels.length > 0 ? { ...(found.input as object), ...told } : found.input,
          happened: found.happened.slice(-SHOWN),
          earlier: Math.max(0, found.happened.length - SHOWN),
        };
      },
    ),
    "runs/traced": read(thread.pick({ id: true }), ({ id }, { signal }) =>
      tracedCosts(mesh, id, signal),
    ),
    "runs/state": read(threadAt, (address) => reports.values(address)),
    "runs/conversation": read(threadAt.extend({ page: pageNumber }), async (input) => {
      const said = Object.entries(await reports.values(input)).flatMap(([channel, value]) =>
        isConversation(value) ? value.map((message) => ({ channel, message })) : [],
      );
      return paged(said, input.page);
    }),
    "runs/compare": read(threadAt.extend({ other: thread.shape.id }), async (input) => {
      const [one, other] = await Promise.all([
        side(input),
        side({ graph: input.graph, id: input.other }),
      ]);
      return { sides: [one[0], other[0]], differences: diffStates(one[1], other[1]) };
    }),
    ...runActions(mesh),
  };
}

/** An overview of the last run on a thread. */
function overviewOf(
  { state, steps, status, version }: RunReport & { status: string },
  costs: RunCosts,
) {
  const { thread: id, run, at, error } = state;
  const own = steps.filter((step) => step.run === run);
  const startedAt = own[0]?.startedAt ?? at;
  return {
    id,
    run,
    status,
    version,
    error,
    at,
    startedAt,
    executions: own.length,
    ...costs.cost({ run }),
    nodes: byNode(own),
  };
}
