import { currentWork, MeshError, overloaded, sleep, type EffectGrace } from "@plexus/core";
import { breakpointsOf, pausedNodes } from "../model/breakpoint.ts";
import { MemoryCache } from "../model/node-cache.ts";
import { Command } from "../model/command.ts";
import { drawGraph } from "./drawing.ts";
import { GraphLog } from "../runner/graph-log.ts";
import { outageForCaller, repeatOf, type Repeat } from "../runner/run-outage.ts";
import { RunStarter } from "../runner/run-starter.ts";
import { cancelRun } from "../runner/cancel.ts";
import type { Driver } from "../runner/driver.ts";
import { outputOf } from "../runner/input-output.ts";
import { failure } from "../runner/failure.ts";
import type { CompileOptions, InvokeOptions, RunResult } from "../runner/graph-options.ts";
import { copiedValue } from "../model/growing-list.ts";
import { History, type HistoryOptions, type StateSnapshot } from "../runner/history.ts";
import { newId } from "../model/id.ts";
import { backoffOf, wakesAt } from "../model/task-lookup.ts";
import { mermaid } from "./mermaid.ts";
import type { Plan } from "../model/plan.ts";
import { asks, interruptsOf } from "../model/interrupt.ts";
import { assertOwnThread, type RunState } from "../model/run.ts";
import { Sessions, busy } from "../runner/session.ts";
import {
  answeredTask,
  assertContinuable,
  continueRun,
  replacedError,
  takeWithListener,
  wasTaken,
} from "../runner/run-commands.ts";
import { RunStream, type StreamItem, type StreamMode } from "../runner/stream.ts";
import { isOver } from "../model/task.ts";
import { checkWrites, publicValues } from "../runner/state-view.ts";
import { droppedOfInput, droppedOfUpdate, checkDroppedFields } from "../runner/unknown-fields.ts";

/** How often `updateState` retries while another call is using the thread. */
const MAX_UPDATE_TRIES = 100;
const UPDATE_PAUSE_MS = 20;

/** A graph that is ready to run, as `StateGraph.compile` returns it. */
export class CompiledGraph<Input = unknown, Output = unknown> {
  readonly plan: Plan;
  readonly #options: CompileOptions;
  readonly #sessions: Sessions;
  readonly #history: History;
  readonly #starter: RunStarter;

  /** @internal Use `StateGraph.compile`. */
  constructor(plan: Plan, options: CompileOptions) {
    breakpointsOf(plan, options, "INVALID_CONTRACT");
    this.plan = plan;
    this.#options = options;
    const { now = Date.now, random = Math.random, cache = new MemoryCache({ now }) } = options;
    this.#sessions = new Sessions(
      plan,
      {
        cache,
        now,
        random,
        log: new GraphLog(plan, options.log),
        client: options.checkpointer?.client,
        stopCheck: options.stopCheck,
        oversight: options.oversight,
      },
      options,
    );
    this.#starter = new RunStarter(plan, this.#sessions, options);
    this.#history = new History(plan, options.checkpointer, now);
  }

  /**
   * Executes the graph until it ends, or waits for an answer or an event. An input starts a new run. A {@link Command} with `resume`
   * answers an interrupt. `null` continues a run that is at a breakpoint, has failed, or was left by a process that died.
   *
   * Rejects with the error of the failed node (`details` lists the compensations that failed), `CANCELED`, `GRAPH_CHANGED`, `FENCED`,
   * `CONFLICT` while another run is in progress on the thread, or `NO_RUN` when there is no run to continue.
   */
  async invoke(
    input: Input | Command | null,
    options: InvokeOptions = {},
  ): Promise<RunResult<Output>> {
    const { thread = newId() } = options;
    return await this.#run(thread, input, options);
  }

  /** Like `invoke`, but streams the run's progress. `result` resolves to the value that `invoke` would return. */
  stream<const M extends StreamMode = "updates">(
    input: Input | Command | null,
    options: InvokeOptions & { readonly mode?: M | readonly M[] } = {},
  ): AsyncIterable<StreamItem<M>> & { readonly result: Promise<RunResult<Output>> } {
    const { thread = newId(), mode = "updates" as M } = options;
    const stream = new RunStream<StreamItem<M>>(typeof mode === "string" ? [mode] : mode);
    return stream.until(this.#run(thread, input, { ...options, listener: stream }));
  }

  /**
   * Delivers an event to the nodes that await it with `ctx.waitFor`, and continues the run. If no node is waiting, the event is buffered.
   * Rejects with `OVERLOADED` if 1,000 events of this name are already buffered, or `NO_RUN` if no run is in progress.
   */
  async signal(
    thread: string,
    event: string,
    value: unknown,
    options: Omit<InvokeOptions, "thread"> = {},
  ): Promise<RunResult<Output>> {
    const run = await this.#sessions.run(thread, options, (driver) => {
      assertOwnThread(currentWork(), driver.run, thread);
      takeWithListener(driver, options, () => {
        if (wasTaken(driver, options.id)) return;
        if (isOver(driver.run)) {
          throw new MeshError("NO_RUN", `On thread ${thread} no run is under way.`);
        }
        const { id } = options;
        const signal = {
          type: "signal",
          name: event,
          value: value ?? null,
          ...(id && { id }),
        } as const;
        if (!driver.take(signal)) {
          throw overloaded(`Thread ${thread} has not read its events ${event}.`);
        }
      });
      return undefined;
    });
    return this.#result(thread, run);
  }

  /**
   * Cancels a run that is waiting or executing in this process, and resolves once it is compensated. Resolves to false if no run is in
   * progress, or if it is not the given `run`. Also works on a run that the graph cannot continue. The run's error names the nodes that
   * could not be compensated.
   */
  async cancel(
    thread: string,
    reason = "The run was canceled.",
    { id, run, question }: Pick<InvokeOptions, "id" | "question"> & { readonly run?: string } = {},
  ): Promise<boolean> {
    let canceled = false;
    await this.#sessions.run(thread, { ends: "cancel" }, (driver) => {
      assertOwnThread(currentWork(), driver.run, thread);
      if (run !== undefined && driver.run.run !== run) return "leave";
      if (question && !wasTaken(driver, id) && !asks(driver.run, question)) return "leave";
      canceled = wasTaken(driver, id) || cancelRun(driver, { reason, ...(id && { id }) });
      return undefined;
    });
    return canceled;
  }

  /**
   * Continues a thread's unfinished run. Never starts a new run or retries a failed one. Resolves like `invoke`. Rejects with `CONFLICT` if
   * the last run is not `id`, or with `NO_RUN` if the thread has had no run.
   */
  async resume(
    thread: string,
    options: Pick<InvokeOptions, "id" | "listener"> = {},
  ): Promise<RunResult<Output>> {
    const { id, listener, repeat }: InvokeOptions = options;
    const run = await this.#sessions.run(thread, {}, (driver) => {
      assertOwnThread(currentWork(), driver.run, thread);
      if (driver.run.run === "") {
        throw new MeshError("NO_RUN", `On thread ${thread} there has been no run.`);
      }
      if (id !== undefined && driver.run.run !== id) throw replacedError(thread, id);
      if (listener) driver.listen(listener);
      return undefined;
    });
    return this.#result(thread, run, repeat);
  }

  /** Stops executing these threads with `reason`, so that another process can take them over. Resolves once they have stopped. */
  leave(
    threads: readonly string[],
    reason: Error,
    graceMs?: number,
    effects?: EffectGrace,
  ): Promise<void> {
    return this.#sessions.threads.leave(threads, reason, graceMs, effects);
  }

  /** The migrations that convert states of older graph versions to this version. */
  get migrations(): NonNullable<CompileOptions["migrations"]> {
    return this.#options.migrations ?? [];
  }

  /** Returns a copy of the graph with these options merged over its own. */
  with(options: CompileOptions): CompiledGraph<Input, Output> {
    return new CompiledGraph(this.plan, { ...this.#options, ...options });
  }

  /** The state of a thread, now or at a checkpoint of {@link getStateHistory}. Rejects with `NO_RUN` for an unknown thread. */
  getState(thread: string, options: { readonly checkpoint?: number } = {}): Promise<StateSnapshot> {
    return this.#history.state(currentWork(), thread, options.checkpoint);
  }

  /** The checkpoints of a thread, newest first. There is one for each completed step, and one each time a run ended or began to wait. */
  getStateHistory(thread: string, options: HistoryOptions = {}): Promise<StateSnapshot[]> {
    return Array.fromAsync(this.checkpoints(thread, options));
  }

  /** Like {@link getStateHistory}, but reads the checkpoints lazily, for threads with a long history. */
  checkpoints(thread: string, options: HistoryOptions = {}): AsyncGenerator<StateSnapshot, void> {
    return this.#history.checkpoints(currentWork(), thread, options);
  }

  /** @internal The fields of an input that this version does not know. A host may drop only these. */
  straysOf(input: unknown): string[] {
    return droppedOfInput(this.plan, input);
  }

  /** Applies an update, like a node's, to a thread that is not executing. Rejects with `INVALID_INPUT` or `CONFLICT`. */
  async updateState(
    thread: string,
    update: Partial<Input>,
    options: Pick<InvokeOptions, "id" | "strays"> = {},
  ): Promise<void> {
    const writes = checkWrites(this.plan, "The update", update, undefined, "INVALID_INPUT");
    const { id, strays } = options;
    const warning = checkDroppedFields(this.plan, droppedOfUpdate(this.plan, update), strays);
    if (warning) this.#options.log?.warn({ graph: this.plan.name, thread }, warning);
    for (let tries = 0; ; tries++) {
      let updated = false;
      // Another call may hold the thread briefly, so retry.
      await this.#sessions.run(thread, {}, (driver, fresh) => {
        assertOwnThread(currentWork(), driver.run, thread);
        const executes = !isOver(driver.run) && driver.run.status !== "waiting";
        if (executes || (!fresh && tries >= MAX_UPDATE_TRIES)) throw busy(thread);
        if (!fresh) return "leave";
        if (!wasTaken(driver, id)) driver.take({ type: "update", writes, ...(id && { id }) });
        updated = true;
        return "record";
      });
      if (updated) return;
      await sleep(UPDATE_PAUSE_MS);
    }
  }

  /**
   * Gives a run's open waits the timeouts that a deploy has added, counted from now, and resolves to their number. Executes the waiting
   * nodes again, but starts no effect. Rejects with `NO_RUN`, or with `GRAPH_CHANGED` if a node does not reach the same wait.
   */
  applyTimeouts(thread: string): Promise<number> {
    return this.#sessions.applyTimeouts(currentWork(), thread);
  }

  /**
   * Creates a new thread from the state of `thread` at a checkpoint. `invoke(null, { thread })` on the new thread continues from there, and
   * re-executes the nodes that were unfinished at the checkpoint.
   */
  fork(
    thread: string,
    options: { readonly checkpoint?: number; readonly to?: string } = {},
  ): Promise<string> {
    return this.#history.fork(currentWork(), thread, options.checkpoint, options.to ?? newId());
  }

  /** Replays the stream items of a thread's runs from the log, without executing nodes. `custom` and `tokens` are not recorded. */
  replay<const M extends Exclude<StreamMode, "custom" | "tokens">>(
    thread: string,
    options: { readonly mode: M | readonly M[]; readonly upTo?: number },
  ): AsyncIterable<StreamItem<M>> {
    const { mode, upTo } = options;
    return this.#history.streamItems(
      currentWork(),
      thread,
      typeof mode === "string" ? [mode] : mode,
      upTo,
    );
  }

  /** The graph as a Mermaid flowchart. */
  mermaid(): string {
    return mermaid(this.plan);
  }

  /** Draws the graph for a terminal, as a tree of nodes and their successors. */
  draw(): string {
    return drawGraph(this.plan);
  }

  #run(
    thread: string,
    input: Input | Command | null,
    options: InvokeOptions,
  ): Promise<RunResult<Output>> {
    const work = currentWork();
    if (input === null || input instanceof Command) {
      return this.#sessions
        .run(thread, { ...options, retries: input === null }, (driver) => {
          assertOwnThread(work, driver.run, thread);
          takeWithListener(driver, options, () => {
            if (!wasTaken(driver, options.id)) this.#steer(driver, input, thread, options);
          });
          return undefined;
        })
        .then((run) => this.#result(thread, run));
    }
    const { checkpointer, oversight } = this.#options;
    const keepsThread = checkpointer !== undefined && options.thread !== undefined;
    const repeat = oversight ? options.repeat : repeatOf(work, keepsThread, options.id);
    const inOutage = oversight ? options.inOutage : work.isInOutage;
    return this.#starter
      .begin(work, thread, input, repeat ? { ...options, repeat, inOutage } : options)
      .then((run) => this.#result(thread, run, repeat));
  }

  /** Answers or continues a run. Validates the request first, so that an invalid request records nothing. */
  #steer(
    driver: Driver,
    input: Input | Command | null,
    thread: string,
    options: InvokeOptions,
  ): void {
    const at = breakpointsOf(this.plan, options, "INVALID_INPUT");
    const command = input instanceof Command ? input : undefined;
    const asked = command && answeredTask(driver, command, thread, options.question);
    if (command === undefined) assertContinuable(driver, thread);
    if (at !== undefined) driver.take({ type: "breakpoints", at });
    const { id } = options;
    if (asked === undefined) continueRun(driver, thread, id);
    else
      driver.take({
        ...options.answerer,
        type: "answer",
        task: asked,
        value: command?.resume,
        ...(id && { id }),
      });
  }

  #result(thread: string, run: RunState, repeat?: Repeat): RunResult<Output> {
    if (run.status === "failed" || run.status === "canceled")
      throw failure(thread, run, outageForCaller(this.plan, run, repeat));
    // A run is still `compensating` here only if a compensation is waiting.
    const waiting = run.status === "waiting" || run.status === "compensating";
    const paused = pausedNodes(run);
    if (waiting && this.#options.checkpointer === undefined) {
      throw new MeshError(
        "INVALID_CONTRACT",
        `Graph ${this.plan.name} waits, and has no checkpointer to wait with: compile it with one.`,
      );
    }
    return {
      thread,
      run: run.run,
      status: waiting ? "waiting" : "completed",
      output: (waiting || run.status === "idle"
        ? publicValues(this.plan, run.values, copiedValue)
        : outputOf(this.plan, run.values)) as Output,
      interrupts: waiting ? interruptsOf(run) : [],
      ...(paused.length > 0 ? { paused } : {}),
      ...(waiting && wakesAt(run) < Infinity ? { until: wakesAt(run) } : {}),
      ...(waiting && backoffOf(run)),
    };
  }
}
