import { inspect } from "node:util";
import { MeshError, currentWork, followers, isMeshError, retrying, truncate } from "@plexus/core";
import type { CompiledGraph } from "../graph/compiled-graph.ts";
import type { NodePlan, Plan } from "../model/plan.ts";
import type { StateSnapshot } from "../runner/history.ts";
import type { GraphMesh } from "./graph-port.ts";
import { remoteGraph } from "./remote-graph.ts";
import { isAbandoned, taskThread } from "./task-thread.ts";

const MAX_TEXT = 300; // the most characters of the text that says why a task is waiting
const PAUSE_MS = 500;
/** Error codes that mean the run is temporarily unreachable. They say nothing about the run's outcome. */
const UNREACHABLE_CODES = new Set<string>([
  "AGENT_LOST",
  "CANCELED",
  "DEADLINE_EXCEEDED",
  "FENCED",
  "NO_AGENT",
  "NOT_CONNECTED",
  "OVERLOADED",
  "TIMEOUT",
]);

/** The part of a task's context that the handler uses. */
interface TaskContext {
  readonly id: string;
  readonly signal?: AbortSignal;
  effect<T>(key: readonly [string], run: () => T): Promise<T>;
}

/**
 * Creates the handler of a durable capability that runs a hosted graph and returns its output. The run is on the thread {@link
 * taskThread}. While it waits for a person, the task is `input_required` and holds no slot. A dead letter that is retried
 * continues at the failed node.
 *
 * While the broker or the graph's hosts are away, the task waits for them. When the task is canceled or misses its deadline,
 * its run is canceled. The handler runs again whenever the task looks at its run, so side effects belong in the graph's nodes.
 *
 * @example
 * ```ts
 * import { agent, connect } from "plexus";
 * import { START, StateGraph, graphTask, hostGraph } from "plexus/workflow";
 * import { z } from "zod";
 *
 * const graph = new StateGraph({ text: z.string() }, { name: "shout" })
 *   .addNode("shout", ({ text }) => ({ text: text.toUpperCase() }))
 *   .addEdge(START, "shout")
 *   .compile();
 * const text = z.object({ text: z.string() });
 * const Crier = agent("crier", { capabilities: { cry: { input: text, output: text, durable: true } } });
 *
 * await using mesh = await connect();
 * await hostGraph(mesh, graph);
 * await mesh.host(Crier, { cry: graphTask(mesh, graph) });
 * ```
 */
export function graphTask<Input, Output>(
  mesh: GraphMesh,
  graph: CompiledGraph<Input, Output>,
): (input: Input, context: TaskContext) => Promise<Output> {
  const remote = remoteGraph(mesh, graph);
  const follow = async (
    input: Input,
    { id, signal }: TaskContext,
    wasReported: Reported,
  ): Promise<Output> => {
    const thread = taskThread(id);
    const options = { thread, ...(signal && { detach: signal }) };
    const look = () =>
      remote.getState(thread).catch((error: unknown) => {
        if (isMeshError(error, "NO_RUN")) return undefined;
        throw error;
      });
    const before = await look();
    if (before?.status === "waiting" && before.interrupts.length > 0) {
      throw inputRequired(remote.name, before); // this works even while no process hosts the graph
    }
    const again = before?.status === "failed" && (await wasReported(before.checkpoint));
    const running = again
      ? remote.invoke(null, { ...options, id: `${id}.${before.checkpoint}` })
      : remote.invoke(input, { ...options, id });
    const run = await running.catch(async (error: unknown) => {
      if (!isMeshError(error) || isUnreachable(error)) throw error;
      const { status, checkpoint = 0 } = (await look()) ?? {};
      if (status === "failed") await wasReported(checkpoint);
      else if (error.code !== "CANCELED") throw error;
      // The run is the task's own work, so a new error lets its cancellation cancel the task.
      const { code, message, details, cause } = error; // not retryable: the nodes have used up their own retries
      throw new MeshError(code, message, { details, cause, retryable: false });
    });
    if (run.status === "completed") return run.output;
    const abandoned = await isAbandoned(mesh, id).catch((error: unknown) => {
      // A host may always read its own agent's tasks. So a refusal for this id means that the request was a plain call, and not a task.
      if (
        isMeshError(error, "UNAUTHORIZED") &&
        (error.details as { task?: string } | undefined)?.task === id
      )
        return true;
      throw error;
    });
    if (!abandoned) throw inputRequired(remote.name, await remote.getState(thread));
    const text = `Graph ${remote.name} asks a person, and only a task can wait for that. Submit it instead of calling it.`;
    await remote.cancel(thread, text);
    throw new MeshError("INVALID_INPUT", text);
  };
  const undoes = compensatesInOutage(graph.plan);
  const handler = async (input: Input, context: TaskContext): Promise<Output> => {
    const { signal } = context;
    const wasReported = reportedBefore(context);
    const task = currentWork().handler?.execution?.task;
    if (undoes)
      task?.statedAttempts?.warn(
        `the nodes of graph ${remote.name} do not wait while a service is down, and the run compensates. Add wait: "1d" to let them wait, or wait: 0 if they must not`,
      );
    await task?.addCancelLink(`run-${remote.name}`);
    // The signal fires at the deadline of the task or call.
    return retrying(() => follow(input, context, wasReported), {
      when: isUnreachable,
      pause: PAUSE_MS,
      signal,
    });
  };
  followers.add(handler);
  return handler;
}

/** True if the graph has a compensation, and a node that leaves it to the task whether it waits. */
function compensatesInOutage(plan: Plan): boolean {
  const nodes = nodesOf(plan);
  return nodes.some((node) => node.compensate ?? node.compensateStopped) && nodes.some(followsTask);
}

function nodesOf({ nodes }: Plan): NodePlan[] {
  const own = [...nodes.values()];
  return own.concat(own.flatMap(({ nested }) => (nested ? nodesOf(nested.plan) : [])));
}

function followsTask({ retry, tolerance, nested }: NodePlan): boolean {
  if (tolerance ?? nested) return false;
  return retry?.waitMs === undefined && !retry?.statesAttempts;
}

/** Whether the run was unreachable. A failure of the run itself may have any code, but always has `details.step`. */
function isUnreachable(error: unknown): boolean {
  if (!isMeshError(error) || !UNREACHABLE_CODES.has(error.code)) return false;
  const details = error.details as { step?: unknown } | undefined;
  return details?.step === undefined;
}

/** Whether this run failure has already failed the task once. If so, the task is a retried dead letter, and the run is retried too. */
type Reported = (checkpoint: number) => Promise<boolean>;

/** By execution, because a wrapper may call the handler again, and a key may be used only once. */
const reportedIn = new WeakMap<TaskContext, Map<number, boolean>>();

function reportedBefore(context: TaskContext): Reported {
  const known = reportedIn.getOrInsertComputed(context, () => new Map<number, boolean>());
  return async (checkpoint) => {
    if (!known.has(checkpoint)) {
      let reported = true;
      await context.effect([`failure ${checkpoint}`], () => (reported = false));
      known.set(checkpoint, reported);
    }
    return known.get(checkpoint)!;
  };
}

function inputRequired(
  graph: string,
  { thread, interrupts, answerSchemas }: StateSnapshot,
): MeshError {
  const [first] = interrupts;
  if (first === undefined) {
    return new MeshError(
      "INPUT_REQUIRED",
      `Its run waits: plexus workflow show ${graph} ${thread}`,
    );
  }
  const question = typeof first.value === "string" ? first.value : inspect(first.value);
  const brief = truncate(question, 120);
  const takes = describeSchema(answerSchemas?.[first.id] ?? {});
  const text = `${brief} Answer ${takes}: plexus workflow resume ${graph} ${thread} --interrupt ${first.id} --answer <answer>`;
  if (interrupts.length > 1 || text.length > MAX_TEXT) {
    return new MeshError(
      "INPUT_REQUIRED",
      `${brief} How to answer: plexus workflow show ${graph} ${thread}`,
    );
  }
  return new MeshError("INPUT_REQUIRED", text);
}

interface Schema {
  readonly type?: string;
  readonly const?: unknown;
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly enum?: readonly unknown[];
  readonly properties?: Readonly<Record<string, Schema>>;
}

function describeSchema(schema: Schema): string {
  const { type = "JSON", enum: choices, properties, anyOf = schema.oneOf } = schema;
  if ("const" in schema) return JSON.stringify(schema.const);
  if (anyOf) return anyOf.map(describeSchema).join(" or ");
  if (type === "boolean") return "true or false";
  if (choices) return choices.map((one) => JSON.stringify(one)).join(" or ");
  if (properties === undefined) return `<${type}>`;
  return `{${Object.entries(properties)
    .map(([name, one]) => `"${name}": ${describeSchema(one)}`)
    .join(", ")}}`;
}
