import {
  MAX_VALUE_BYTES,
  MeshError,
  approvalIn,
  canceledError,
  encodePayload,
  forTenant,
  ignoring,
  isMeshError,
  onAbort,
  overloaded,
  stackOf,
  withoutSecrets,
  type Checkpointer,
  type EffectGrace,
  type ThreadCall,
  type ThreadHost,
  type ThreadKeeper,
} from "@plexus/core";
import { breakpointsIn } from "../model/breakpoint.ts";
import { audited } from "./audited.ts";
import { Broadcasts } from "./broadcast.ts";
import { DelayedRuns, admitted, refuseRun, type Begin } from "./delayed-runs.ts";
import { Command } from "../model/command.ts";
import type { CompiledGraph } from "../graph/compiled-graph.ts";
import type { InvokeOptions, RunResult } from "../runner/graph-options.ts";
import { isFailure } from "../runner/failure.ts";
import type { GraphCommands, RunStatusReply, TrialWork } from "./graph-contract.ts";
import type { StateSnapshot } from "../runner/history.ts";
import type { GraphMesh } from "./graph-port.ts";
import { MIN_LIST_BYTES, withoutHeld } from "./held-lists.ts";
import { FORGET_MS, PendingCalls } from "./pending-calls.ts";
import { isReceiving, noteHeldLimits } from "../runner/traced-step.ts";
import { isAbandoned, reviveTask, taskOf, wakeTask } from "./task-thread.ts";
import { HostedVersions, describeVersion, takes } from "./other-versions.ts";
import { UnattendedRuns } from "./unattended-runs.ts";

const MAX_WAIT_MS = 60_000;
/** The size limit of a reply. The caller reads a larger result from the thread's records. */
const MAX_ANSWER_BYTES = 256 * 1024;

type Handler<K extends keyof GraphCommands> = (
  input: GraphCommands[K],
  call: ThreadCall,
) => Promise<unknown>;

/** Carries out the commands for the threads of a graph that this process owns. */
export class GraphOwner implements ThreadKeeper {
  readonly handsOver = true;
  readonly version: string;
  readonly handlers: ThreadKeeper["handlers"];
  readonly #mesh: GraphMesh;
  readonly #graph: CompiledGraph;
  readonly #store: Checkpointer;
  readonly #maxBytes: number;
  readonly #pending: PendingCalls;
  readonly #delayed = new DelayedRuns();
  readonly #broadcasts: Broadcasts;
  readonly #unattended: UnattendedRuns;
  readonly #versions: HostedVersions;
  #host: ThreadHost | undefined;

  constructor(mesh: GraphMesh, graph: CompiledGraph, store: Checkpointer) {
    const { maxPartBytes = MAX_ANSWER_BYTES } = store;
    this.#mesh = mesh;
    this.#store = store;
    this.#unattended = new UnattendedRuns(mesh, graph);
    this.#versions = new HostedVersions(mesh, graph.plan.name);
    this.#graph = graph.with({ oversight: this.#unattended });
    this.version = graph.plan.version;
    this.#maxBytes = Math.min(MAX_ANSWER_BYTES, maxPartBytes / 2);
    this.#broadcasts = new Broadcasts(mesh, FORGET_MS, this.#maxBytes);
    this.#pending = new PendingCalls(this.#graph.plan, this.#broadcasts);
    const handlers: { readonly [K in keyof GraphCommands]: Handler<K> } = {
      invoke: ({ input, busy, strays, patient, noWait, ...waits }, call) => {
        const options = { ...breakpointsIn(waits), ...(busy && { busy }), strays, patient, noWait };
        const begin = (runOptions: InvokeOptions) =>
          this.#graph.invoke(input, { ...runOptions, ...options });
        return this.#follow(call, waits, this.#delayed.admitted(call, begin), input).catch(
          async (error: unknown) => {
            if (
              !waits.caller ||
              !isMeshError(error, "INVALID_INPUT") ||
              !(await this.#givesWay({ input }))
            )
              throw error;
            throw overloaded(
              "The run waits for a host whose version of the graph accepts its input.",
            );
          },
        );
      },
      answer: ({ value, interrupt, answerer, question, ...waits }, call) =>
        this.#continue(
          call,
          waits,
          audited(
            call,
            "workflow.answer",
            { approved: approvalIn(value), question: interrupt },
            (runOptions) => {
              const command = new Command({ resume: value, ...(interrupt && { interrupt }) });
              return this.#graph.invoke(command, {
                ...runOptions,
                answerer,
                question,
                ...breakpointsIn(waits),
              });
            },
          ),
        ),
      signal: ({ name, value, ...waits }, call) =>
        this.#continue(
          call,
          waits,
          audited(call, "workflow.signal", { name }, (runOptions) =>
            this.#graph.signal(call.thread, name, value, runOptions),
          ),
        ),
      goOn: async ({ run, ...waits }, call) => {
        if (run !== undefined && (await this.#graph.getState(call.thread)).run !== run)
          throw new MeshError("NO_RUN", `Another run has followed run ${run} on its thread.`);
        return this.#continue(call, waits, (runOptions) =>
          this.#graph.invoke(null, { ...runOptions, ...breakpointsIn(waits) }).finally(() => {
            const task = taskOf(call.thread);
            if (task !== undefined && !call.id.includes(task)) reviveTask(mesh, task); // skip if the task sent this command
          }),
        );
      },
      // A caller who names no run only watches the thread.
      wait: ({ run, ...waits }, call) =>
        this.#follow(
          call,
          run ? waits : { ...waits, caller: "none" },
          ({ listener, begun, repeat }) => {
            begun?.(run ?? UNKNOWN);
            const runOptions = { repeat, ...(run && { id: run }), ...(listener && { listener }) };
            return this.#graph.resume(call.thread, runOptions);
          },
        ),
      cancel: (message, call) => {
        const { run } = message;
        const { thread, id, audit } = call;
        const waiting = run === undefined ? undefined : this.#pending.get(thread, run);
        if (waiting?.run === "") {
          waiting.abandon.abort(canceledError("The caller gave up."));
          return refuseRun(call, run).then(() => true);
        }
        return this.#delayed
          .cancel(this.#graph, message, call)
          .then((canceled) => {
            if (canceled) this.#pending.abandonRefused(call);
            if (canceled) audit?.({ action: "workflow.cancel", details: { id: run, command: id } });
            return canceled;
          })
          .finally(() => wakeTask(mesh, thread));
      },
      update: async ({ update, strays }, { thread, id, audit }) => {
        await this.#graph.updateState(thread, update as object, { id, strays });
        audit?.({ action: "workflow.update", details: { command: id } });
        return null;
      },
      applyTimeouts: async (_, { thread, id, audit }) => {
        const applied = await this.#graph.applyTimeouts(thread);
        audit?.({ action: "workflow.timeouts.apply", details: { command: id, applied } });
        // A run with a near deadline stays in memory. Follow it, to log its failure and to wake its task.
        if (applied > 0) this.resume(thread).catch(() => undefined);
        return applied;
      },
      fork: ({ from, checkpoint }, { thread }) =>
        this.#graph.fork(from, { to: thread, ...(checkpoint !== undefined && { checkpoint }) }),
      state: ({ checkpoint }, { thread }) =>
        this.#graph.getState(thread, checkpoint === undefined ? {} : { checkpoint }),
      history: (page, { thread }) => this.#history(thread, page),
      item: ({ watch, seq }) => Promise.resolve(this.#broadcasts.take(watch, seq)),
      describe: (asked) => describeVersion(graph, store, asked),
    };
    this.handlers = handlers as unknown as ThreadKeeper["handlers"];
  }

  memoryQueue(command: string): string | undefined {
    return ["invoke", "wait", "answer", "signal", "goOn"].includes(command) ? "" : undefined;
  }

  namesOf(command: string, id: string | undefined): string[] | undefined {
    return command === "invoke" ? [id ?? []].flat() : undefined;
  }

  hostedBy(host: ThreadHost): void {
    this.#host = host;
    this.#unattended.open(host.closed);
  }

  /** Leaves the threads to the other hosts if one of them takes work that this version of the graph has refused. */
  async #givesWay(trial: TrialWork): Promise<boolean> {
    if (!this.#host?.hasPeers()) return false;
    if (await takes(this.#graph, this.#store, trial)) return false; // the refusal has another cause
    const versions = await this.#versions
      .ask({ checkMs: 0, trial })
      .catch(ignoring("UNAUTHORIZED"));
    if (!versions?.some((version) => version.takes)) return false;
    this.#host.giveWay();
    return true;
  }

  async #history(thread: string, options: GraphCommands["history"]): Promise<StateSnapshot[]> {
    const found: StateSnapshot[] = [];
    let bytes = 0;
    for await (const one of this.#graph.checkpoints(thread, options)) {
      bytes += encodePayload(one).length;
      if (options.before !== undefined && found.length > 0 && bytes > this.#maxBytes) break;
      if (bytes > MAX_VALUE_BYTES) throw tooLarge(thread, one.checkpoint);
      found.push(one);
    }
    return found;
  }

  async resume(thread: string): Promise<void> {
    try {
      // The owner continues every tenant's runs, whichever work has woken it.
      await forTenant(undefined, () => this.#graph.resume(thread));
    } catch (error) {
      if (!isFailure(error) && isMeshError(error, "GRAPH_CHANGED"))
        await this.#givesWay({ thread });
      if (!isFailure(error)) throw error; // a failure of the run itself is recorded, so only log it
      this.#report(thread, error);
    }
    wakeTask(this.#mesh, thread);
  }

  leave(
    threads: readonly string[],
    reason: Error,
    graceMs?: number,
    effects?: EffectGrace,
  ): Promise<void> {
    return this.#graph.leave(threads, reason, graceMs, effects);
  }

  /** Continues a waiting run, and replies like {@link #follow}. If a task started the run, wakes the task, or cancels an abandoned run. */
  async #continue(
    call: ThreadCall,
    waits: GraphCommands["wait"],
    steer: Begin,
  ): Promise<RunStatusReply> {
    const { thread } = call;
    const begin = admitted(call, steer);
    const task = taskOf(thread);
    if (task === undefined) return this.#follow(call, waits, begin);
    const text = `Task ${task} has ended, so its run does not continue.`;
    if (await isAbandoned(this.#mesh, task)) {
      const canceled = await this.#graph.cancel(thread, text);
      if (canceled || (await this.#graph.getState(thread)).status === "canceled")
        throw canceledError(text);
    }
    return this.#follow(call, waits, (runOptions) =>
      begin(runOptions).finally(() => wakeTask(this.#mesh, thread)),
    );
  }

  /** Replies with the run's status once the run ends or waits, or once `waitMs` has passed. The run continues either way. */
  async #follow(
    call: ThreadCall,
    waits: GraphCommands["wait"],
    begin: Begin,
    input?: unknown,
  ): Promise<RunStatusReply> {
    const { signal } = call;
    const pending = this.#pending.begin(call, waits, begin, input);
    const leave = waits.caller ? undefined : this.#unattended.attend(call.thread);
    const release =
      waits.heldLimits && noteHeldLimits(this.#graph.plan.name, call.thread, waits.heldLimits);
    const late = Promise.withResolvers<undefined>();
    const timer = setTimeout(() => late.resolve(undefined), Math.min(waits.waitMs, MAX_WAIT_MS));
    const ignore = onAbort(signal, () => {
      // The call stays queued without its caller, and a cancel may be the very next message.
      if (pending.run === "") call.keepDelayed?.();
      late.reject(signal.reason);
    });
    try {
      const reached = await Promise.race([pending.result, late.promise]);
      const asked = reached !== undefined && (reached.interrupts.length > 0 || reached.paused);
      const asleep = reached?.until !== undefined && !asked;
      if (asleep && waits.pauses && reached.backsOff === "only") {
        const pauseMs = Math.max(0, reached.until - Date.now());
        return { status: "running", run: reached.run, interrupts: [], pauseMs };
      }
      if (asleep) await late.promise; // the run will wake by itself, and the caller polls again
      if (!asleep && reached !== undefined) return this.#reply(reached, waits);
      if (pending.run === "") call.keepDelayed?.();
      if (pending.run === "") this.#pending.forget(pending);
      const receiving = isReceiving(this.#graph.plan.name, call.thread);
      const run = reached?.run ?? pending.run;
      const sleeps = asleep && !reached.backsOff && { sleepsUntil: reached.until };
      return { status: "running", run, interrupts: [], ...sleeps, ...(receiving && { receiving }) };
    } catch (error) {
      if (!isFailure(error)) throw error;
      this.#report(call.thread, error);
      const { run } = error.details as { readonly run: string };
      return { status: "failed", run, interrupts: [], error: error.toJSON() };
    } finally {
      clearTimeout(timer);
      ignore();
      release?.();
      leave?.();
      late.promise.catch(() => undefined);
    }
  }

  #reply(
    { status, run, output, interrupts, paused }: RunResult<unknown>,
    { statusOnly, held }: GraphCommands["wait"],
  ): RunStatusReply {
    const about = { status, run, ...(paused && { paused }) };
    if (statusOnly) return { ...about, interrupts: [] };
    const large = { ...about, interrupts: [], large: true } as const;
    const cut = held && withoutHeld(output, held);
    const reply = cut
      ? { ...about, interrupts: [], shortened: { ...cut, interrupts } }
      : { ...about, output, interrupts };
    const bytes = encodePayload(reply).length;
    const isLong = cut !== undefined || bytes >= MIN_LIST_BYTES;
    const mayHold = isLong && !this.#graph.plan.forgettable;
    return { ...(bytes <= this.#maxBytes ? reply : large), ...(mayHold && { mayHold }) };
  }

  /** Logs a failed run, with the stack if it is local. For a forgettable graph, logs only the code, because logs cannot be erased. */
  #report(thread: string, error: MeshError): void {
    if (error.code === "CANCELED") return;
    const { name: graph, forgettable } = this.#graph.plan;
    const { code, cause, message } = error;
    const what = `the run on thread ${thread} of graph ${graph} has failed`;
    if (forgettable) {
      this.#mesh.log?.warn(
        { graph, thread, code },
        `${what}: ${code}; its words are kept encrypted`,
      );
      return;
    }
    const text = [withoutSecrets(message), stackOf(cause) ?? []].flat().join("\n");
    this.#mesh.log?.warn({ err: error, graph, thread }, `${what}: ${text}`);
  }
}

function tooLarge(thread: string, checkpoint: number): MeshError {
  const text = `The checkpoints of thread ${thread} down to ${checkpoint} do not fit into an answer. Ask for fewer, or read them with the graph itself instead of its name.`;
  return new MeshError("MESSAGE_TOO_LARGE", text);
}

/** The placeholder run id for a `wait` command that names no run. */
const UNKNOWN = "?";
