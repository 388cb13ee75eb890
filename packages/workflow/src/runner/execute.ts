import {
  MeshError,
  isDoubtful,
  ON_WAIT,
  asOwnFailure,
  currentWork,
  stackOf,
  isThenable,
  WorkTimeout,
  patienceOf,
  withFacts,
  type Caller,
  type NextAttempt,
  type OnWait,
} from "@plexus/core";
import { parseOrThrow } from "../model/parse.ts";
import { checkInput, outputOf, route, startView } from "./input-output.ts";
import type { GraphLog } from "./graph-log.ts";
import type { StopCheck } from "./stop-check.ts";
import type { Cache } from "../model/node-cache.ts";
import type { RunEvent } from "../model/event.ts";
import { ExecutionContext, type ExecutionServices } from "./execution-context.ts";
import { warnOfRace } from "../waits/races.ts";
import type { Located } from "../model/task-lookup.ts";
import { nodeAt, type Exits, type NodePlan, type Plan } from "../model/plan.ts";
import { withSalvaged } from "../model/salvage.ts";
import type { Target, TaskResult, Undo } from "../model/run.ts";
import { initialValues } from "../engine/schedule.ts";
import { errorOf, nodeError, originalError, recordedError } from "./node-error.ts";
import { finalError, nextOfNode } from "./node-retry.ts";
import { childOf } from "../model/task.ts";
import {
  checkWrites,
  commandOf,
  publicValues,
  readReturn,
  viewAfter,
  viewOf,
} from "./state-view.ts";
import type { Oversight } from "../model/oversight.ts";

/** The services that all executions of a graph in this process share. */
export interface Host {
  readonly cache: Cache;
  readonly log: GraphLog;
  readonly client?: string | undefined;
  readonly stopCheck?: ((thread: string) => StopCheck | undefined) | undefined;
  readonly oversight?: Oversight | undefined;
  now(): number;
  random(): number;
}

const COMPENSATION_RETRY = {
  attempts: 3,
  backoff: { firstMs: 200, maxMs: 30_000, factor: 2 },
  when: () => true,
};

type Outcome = Extract<RunEvent, { task: string }>;
type Failed = Extract<RunEvent, { type: "failed" }>;

/** One attempt at a task. It ends with an event that reports the outcome. */
export class Execution {
  readonly context: ExecutionContext;
  readonly #id: string;
  readonly #located: Located;
  readonly #host: Host;
  readonly #wanted: (() => Promise<void>) | undefined;
  /** The kind of caller that waits for the node, if its run belongs to a task. */
  readonly #taskCaller: Caller;
  readonly #refusal: MeshError | undefined;
  #pause: NextAttempt | undefined;

  /** @param wanted is awaited before the attempt and before each of its effects, and rejects if the run must stop */
  constructor(
    id: string,
    located: Located,
    host: Host,
    around: ExecutionServices & { taskCaller?: Caller; refusal?: MeshError | undefined },
    wanted?: () => Promise<void>,
  ) {
    this.#wanted = wanted;
    this.#refusal = around.refusal;
    const stored = () => Promise.resolve(around.stored()).then(wanted);
    this.#taskCaller = around.taskCaller ?? "submitter";
    this.#id = id;
    this.#located = located;
    this.#host = host;
    this.context = new ExecutionContext(
      located.task.node,
      id,
      located.task,
      wanted ? { ...around, stored } : around,
      currentWork(),
    );
  }

  /** True if an outage postpones the node. One with a substitute for its failures goes on with that, and a subgraph waits in its nodes. */
  get unattended(): boolean {
    const node = this.#located.plan.nodes.get(this.#located.task.node);
    return this.#awaitedBy !== "caller" && !node?.tolerance && !node?.nested;
  }

  /** A node is patient if no caller waits for it or for its run's task, and its policy lets it wait. */
  get onWait(): OnWait {
    if (!this.unattended) return ON_WAIT.awaitedStep;
    const caller = this.#caller;
    if (caller !== "nobody" && caller !== "patient-work") return ON_WAIT.limitedStep;
    const policy = this.#located.plan.nodes.get(this.#located.task.node)?.retry;
    const isPatient = policy === undefined || patienceOf(caller, policy).kind === "patient";
    return isPatient ? ON_WAIT.patient : ON_WAIT.limitedStep;
  }

  get #caller(): Caller {
    if (this.#awaitedBy === "nobody") return this.unattended ? "nobody" : "fallback";
    if (!this.unattended) return "request";
    // A compensation that gives up would leave the run's work half undone.
    const isSpared = this.#taskCaller === "no-wait-task" && this.#located.task.undoes !== undefined;
    return isSpared ? "submitter" : this.#taskCaller;
  }

  get #awaitedBy(): ReturnType<Oversight["awaitedBy"]> {
    return this.#host.oversight?.awaitedBy(this.context.thread) ?? "caller";
  }

  /** Logs a failed attempt. Skips repeated postponements, and failures that end the run, which the host logs or the caller receives. */
  report(event: Failed): void {
    const pause = this.#pause;
    if (pause) this.#host.oversight?.paused(this.context.thread, event.error.code, pause);
    const beginsWait = this.unattended && this.#located.task.refusedSince === undefined;
    const inner = this.#located.task.undoes !== undefined || this.#id.includes("/");
    const goesOn = event.retryAt !== undefined || event.instead !== undefined;
    if (event.error.code === "GRAPH_CHANGED") return; // the session already warns about missing compensations
    if (pause?.waitsFor ? beginsWait : goesOn || inner)
      this.#host.log.failed(this.context, event, pause);
  }

  /** Runs the attempt. Returns synchronously if the node is synchronous. Never throws. */
  run(): Outcome | Promise<Outcome> {
    if (this.#wanted === undefined) return this.#begin();
    return this.#wanted()
      .then(() => (this.context.signal.throwIfAborted(), this.#begin()))
      .catch((error: unknown) => this.#failed(error, undefined));
  }

  #begin(): Outcome | Promise<Outcome> {
    const { plan, task } = this.#located;
    if (task.undoes !== undefined) return this.#compensate(plan, task.undoes);
    const node = plan.nodes.get(task.node)!;
    if (node.nested === undefined) return this.#function(node);
    return task.state.is === "leaving" ? this.#leave(node) : this.#enter(node);
  }

  #function(node: NodePlan): Outcome | Promise<Outcome> {
    try {
      const input = this.#input(node);
      if (node.cache !== undefined) return this.#cached(node, input);
      const returned = this.#bounded(node, () => node.run!(input, this.context));
      if (returned instanceof Promise) return this.#finishLater(node, returned);
      return this.#finish(node, returned);
    } catch (error) {
      return this.#ended(node, error);
    }
  }

  async #finishLater(node: NodePlan, returned: Promise<unknown>): Promise<Outcome> {
    try {
      return await this.#finish(node, await returned);
    } catch (error) {
      const keeping = this.context.keepResults(error); // also after a timeout or an invalid update
      if (keeping) await keeping;
      return this.#ended(node, error);
    }
  }

  #finish(node: NodePlan, returned: unknown): Outcome | Promise<Outcome> {
    if (this.context.waits()) return this.#waits();
    const result = this.#result(node, returned);
    if (!(result instanceof Promise)) return this.#done(result);
    return result.then(
      (value): Outcome => this.#done(value),
      (error: unknown) => this.#ended(node, error),
    );
  }

  #result(node: NodePlan, returned: unknown): TaskResult | Promise<TaskResult> {
    const { plan } = this.#located;
    const { update, goto, handoff } = readReturn(node, returned);
    if (handoff !== undefined && !this.#id.includes("/")) {
      throw new MeshError(
        "INVALID_OUTPUT",
        `Node ${node.name} directs the graph around it, and there is none.`,
      );
    }
    const { values, foreign } = this.#located.run;
    const writes = checkWrites(plan, `Node ${node.name}`, update, node, "INVALID_OUTPUT", foreign);
    const undo = node.compensate && { undo: update ?? {} };
    if (handoff !== undefined) return { writes, goto, ...undo, handoff };
    if (node.routes.length === 0) return { writes, goto, ...undo };
    const routed = this.#route(node, node.name, () => viewAfter(plan, node, values, writes));
    if (!(routed instanceof Promise)) return { writes, goto: [...goto, ...routed], ...undo };
    return routed.then((targets) => ({ writes, goto: [...goto, ...targets], ...undo }));
  }

  #route(exits: Exits, from: string, view: () => unknown): Target[] | Promise<Target[]> {
    return route(exits, from, view, this.context);
  }

  #input(node: NodePlan): unknown {
    const { plan, run, task } = this.#located;
    const given = task.sent === undefined ? viewOf(plan, node, run.values) : task.sent.input;
    if (node.input === undefined) return given;
    const parsed = parseOrThrow(node.input, given, "INVALID_INPUT", "its input does not match");
    if (node.privates.size === 0) return parsed;
    const view = viewOf(plan, node, run.values);
    const own = [...node.privates.keys()].map((name) => [name, view[name]]);
    return { ...(parsed as object), ...Object.fromEntries(own) };
  }

  async #cached(node: NodePlan, input: unknown): Promise<Outcome> {
    const cache = node.cache!;
    try {
      const address = `${this.#located.plan.hash}/${node.name}/${cache.key(input)}`;
      const hit = await orNothing(() => this.#host.cache.get(address));
      if (hit !== undefined) return await this.#finish(node, hit.value);
      this.context.signal.throwIfAborted();
      const returned = await this.#bounded(node, () => node.run!(input, this.context));
      const outcome = await this.#finish(node, returned);
      // Cache only plain updates: a command may hold Sends, which cannot be serialized, and a waiting node has no result.
      const { update = {}, goto, handoff } = readReturn(node, returned);
      if (outcome.type === "done" && goto.length === 0 && handoff === undefined) {
        await orNothing(() => this.#host.cache.set(address, update, cache.ttlMs));
      }
      return outcome;
    } catch (error) {
      return this.#ended(node, error);
    }
  }

  /** Calls `work` under the node's timeout for one attempt. */
  #bounded(node: Pick<NodePlan, "name" | "timeoutMs" | "retry">, work: () => unknown): unknown {
    this.context.assertCertain();
    if (this.#refusal) throw this.#refusal;
    const { timeoutMs } = node;
    const start = (): unknown => {
      const given = this.context.races.watch(work);
      return isThenable(given) ? this.#withEffects(Promise.resolve(given), node.retry) : given;
    };
    if (timeoutMs === Infinity) return start();
    const late = Promise.withResolvers<never>();
    const timeout = new WorkTimeout(timeoutMs, () => {
      const text = `it has not ended within ${timeoutMs} ms`;
      const error =
        timeout.failHostless() ??
        withFacts(new MeshError("TIMEOUT", text), { expiredTimeoutMs: timeoutMs });
      this.context.abort(error);
      late.reject(error);
    });
    timeout.pause(); // a node that ends synchronously must leave no timer
    const returned = timeout.around(start);
    if (!(returned instanceof Promise)) return returned;
    timeout.resume();
    return Promise.race([returned, late.promise]).finally(() => timeout.clear());
  }

  /** Delays a failure or suspension until the node's running effects have ended, because the next attempt would repeat them. */
  #withEffects(returned: Promise<unknown>, policy: NodePlan["retry"]): Promise<unknown> {
    const context = this.context;
    return returned.then(
      (value) => (context.suspended ? context.effectsEnded().then(() => value) : value),
      async (error: unknown) => {
        let failed: Failed | undefined;
        context.threw(error, () => (failed ??= this.#failed(error, policy)).retryAt !== undefined);
        await context.effectsEnded(error);
        throw error;
      },
    );
  }

  #done(result: TaskResult): Outcome {
    return { type: "done", task: this.#id, node: this.#located.task.node, result };
  }

  #waits(): Outcome {
    const { plan, task } = this.#located;
    const code = task.undoes
      ? nodeAt(plan, task.undoes.path)?.compensate
      : plan.nodes.get(task.node)?.run;
    warnOfRace(code, this.context);
    return { type: "waits", task: this.#id, ...this.context.leave()! };
  }

  async #enter(node: NodePlan): Promise<Outcome> {
    const nested = node.nested!;
    const { plan } = nested;
    try {
      const given = nested.input(this.#input(node));
      const writes = checkInput(plan, given);
      const values = initialValues(plan);
      const goto = await this.#route(plan.start, plan.name, () => startView(plan, values, writes));
      return { type: "enters", task: this.#id, writes, goto };
    } catch (error) {
      return this.#ended(node, error);
    }
  }

  async #leave(node: NodePlan): Promise<Outcome> {
    const nested = node.nested!;
    const child = childOf(this.#located.task)!;
    try {
      if (child.status === "failed") {
        throw errorOf(child.error!);
      }
      if (child.handoff !== undefined) return await this.#finish(node, commandOf(child.handoff));
      const result = outputOf(nested.plan, child.values);
      const around = publicValues(this.#located.plan, this.#located.run.values);
      return await this.#finish(node, nested.output(result, around));
    } catch (error) {
      return this.#ended(node, error);
    }
  }

  async #compensate(plan: Plan, { path, update, stopped }: Undo): Promise<Outcome> {
    const node = nodeAt(plan, path);
    try {
      const compensate = stopped ? node?.compensateStopped : node?.compensate;
      if (node === undefined || compensate === undefined) {
        throw new MeshError("GRAPH_CHANGED", `Node ${path.join("/")} cannot be undone any more.`);
      }
      await this.#bounded(node, () =>
        currentWork()
          .with({ isUndoing: true })
          .run(() => compensate(stopped ?? update, this.context)),
      );
      if (this.context.waits()) return this.#waits();
      return this.#done({ writes: {}, goto: [] });
    } catch (error) {
      if (this.context.leave() !== undefined) return this.#waits();
      const retry = node?.compensate && (node.retry ?? COMPENSATION_RETRY);
      return this.#failed(this.context.broken ?? error, retry);
    }
  }

  /** Handles an exception from the node, which is either a suspension or a failure. */
  #ended(node: NodePlan, error: unknown): Outcome | Promise<Outcome> {
    if (this.context.leave() !== undefined) return this.#waits();
    const failed = this.#failed(this.context.broken ?? error, node.retry);
    if (failed.retryAt !== undefined || node.tolerance === undefined) return failed;
    if (isDoubtful(failed.error)) return failed;
    try {
      const sent = this.#located.task.sent?.input;
      const update = node.tolerance.instead(originalError(failed.error), sent);
      const instead = this.#result({ ...node, compensate: undefined }, update);
      const tolerated = (result: TaskResult): Outcome => {
        const { plan, run, task } = this.#located;
        const writes = withSalvaged(plan, run, [task], result.writes);
        return { ...failed, instead: { ...result, writes } };
      };
      if (!(instead instanceof Promise)) return tolerated(instead);
      return instead.then(tolerated).catch((worse: unknown) => this.#failed(worse, undefined));
    } catch (worse) {
      return this.#failed(worse, undefined);
    }
  }

  #failed(error: unknown, policy: NodePlan["retry"]): Failed {
    const { task } = this.#located;
    const described = nodeError(task.node, asOwnFailure(error));
    const now = this.#host.now();
    const isCheck = this.#refusal !== undefined && error === this.#refusal;
    let next: NextAttempt | undefined;
    try {
      const { progressedAt } = this.context.workEnd;
      const node = { progressedAt, task, policy, caller: this.#caller, isCheck };
      next = nextOfNode(node, error, described, { now, random: () => this.#host.random() });
    } catch (worse) {
      return this.#failed(worse, undefined);
    }
    this.#pause = next;
    const stack = next?.refusals ? undefined : stackOf(error);
    return {
      type: "failed",
      task: this.#id,
      node: task.node,
      error: recordedError(next ? described : finalError(described)),
      ...(stack !== undefined && { stack }),
      ...(next && { retryAt: now + Math.ceil(next.delayMs) }),
      ...(next?.strays !== undefined && { strays: next.strays }),
      ...(next?.turn && { turn: next.turn }),
      ...(next?.refusals && { refusedSince: next.refusals.since, ...(isCheck && { isCheck }) }),
      ...(next?.refusals?.renewsAt !== undefined && { renewsAt: next.refusals.renewsAt }),
      ...(next?.refusals?.hostsLost !== undefined && { hostsLost: next.refusals.hostsLost }),
      ...(next?.refusals?.subject !== undefined && { subject: next.refusals.subject }),
    };
  }
}

/** Treats a cache error as a cache miss, so that the node still executes. */
async function orNothing<T>(ask: () => Promise<T>): Promise<T | undefined> {
  try {
    return await ask();
  } catch {
    return undefined;
  }
}
