import {
  MeshError,
  currentWork,
  decodePayload,
  fingerprint,
  fromWireError,
  isMeshError,
  waitingFor,
  watchId,
  type Checkpointer,
  GRAPH_PREFIX,
  needing,
  toMs,
  type Duration,
  type Work,
} from "@plexus/core";
import { breakpointsIn } from "../model/breakpoint.ts";
import { Command } from "../model/command.ts";
import { CompiledGraph } from "../graph/compiled-graph.ts";
import type { RunResult } from "../runner/graph-options.ts";
import {
  GraphStreams,
  graphContract,
  type GraphCommands,
  type GraphDescription,
  type RunStatusReply,
  type Watcher,
} from "./graph-contract.ts";
import type { GraphMesh } from "./graph-port.ts";
import type { HistoryOptions, StateSnapshot } from "../runner/history.ts";
import { newId } from "../model/id.ts";
import { readCheckpoints, restOf } from "./reading.ts";
import { barePlan } from "../model/recorded-graph.ts";
import type { RunsCheck } from "./stuck-runs.ts";
import { ThreadClient, boundsOf, type RemoteOptions } from "./thread-client.ts";
import { RunStream, type StreamItem, type StreamMode } from "../runner/stream.ts";
import { droppedOfInput, droppedOfUpdate } from "../runner/unknown-fields.ts";
import { HostedVersions } from "./other-versions.ts";

const MAX_BEHIND = 10_000; // unread stream items; further items are dropped
const FETCH_MS = 30_000; // timeout for fetching a large stream item
const MAX_CHECK_MS = 20_000;

/**
 * Returns a client for a graph that other processes of the mesh host, with the methods of a local graph. It can read what is
 * recorded while no process hosts the graph.
 *
 * If you pass only the name of the graph, states with custom reducers come from a host.
 *
 * @example
 * ```ts
 * import { connect } from "plexus";
 * import { remoteGraph } from "plexus/workflow";
 *
 * await using mesh = await connect();
 * const { output } = await remoteGraph(mesh, "shout").invoke({ text: "hello" }, { thread: "t-1" });
 * ```
 */
export function remoteGraph<Input, Output>(
  mesh: GraphMesh,
  graph: CompiledGraph<Input, Output>,
): RemoteGraph<Input, Output>;
export function remoteGraph(mesh: GraphMesh, graph: string): RemoteGraph;
export function remoteGraph(mesh: GraphMesh, graph: CompiledGraph | string): RemoteGraph {
  return new RemoteGraph(mesh, graph);
}

/** An id counts only within its thread. So stored work, which may run again, sends the same id and input to the same thread. */
function defaultThread(work: Work, input: unknown, { id }: RemoteOptions): string {
  if (id === undefined || !work.request?.durable) return newId();
  return fingerprint([work.tenant, id, input]) || newId();
}

/** Chooses the thread. In work that may run again, a call without an id gets that of an equal earlier one. */
function addressOf(
  work: Work,
  mesh: GraphMesh,
  send: { name: string; value: unknown } | undefined,
  options: RemoteOptions,
  input?: unknown,
) {
  const cure = "Give the call an id: { id: `${context.id}:name:${item.id}` }.";
  const found =
    send && options.id === undefined
      ? mesh.idOfSend?.(work, { ...send, target: options.thread ?? "", cure })
      : undefined;
  const thread = options.thread ?? found?.id ?? defaultThread(work, input, options);
  const withId = <T>(call: (options: RemoteOptions) => Promise<T>): Promise<T> =>
    found ? found.stored.then(() => call({ ...options, thread, id: found.id })) : call(options);
  return { thread, withId };
}

/** A client for a graph that other processes host. Create it with {@link remoteGraph}. */
export class RemoteGraph<Input = unknown, Output = unknown> {
  readonly name: string;
  readonly #mesh: GraphMesh;
  readonly #owners: ThreadClient;
  readonly #store: Checkpointer;
  readonly #graph: CompiledGraph<Input, Output> | undefined;
  readonly #recorded: Pick<CompiledGraph, "getState" | "checkpoints">;

  constructor(mesh: GraphMesh, graph: CompiledGraph<Input, Output> | string) {
    this.name = typeof graph === "string" ? graph : graph.plan.name;
    this.#mesh = mesh;
    const contract = graphContract(this.name);
    this.#owners = new ThreadClient(mesh, contract);
    this.#store = mesh.threads(contract);
    this.#graph = typeof graph === "string" ? undefined : graph.with({ checkpointer: this.#store });
    this.#recorded =
      this.#graph ?? new CompiledGraph(barePlan(this.name), { checkpointer: this.#store });
  }

  /**
   * Like `invoke` of a local graph, but the thread's owner executes the run, and the next owner continues it after a crash. Also rejects
   * with `NO_AGENT` if no process hosts the graph, and with `TIMEOUT` if the run takes longer than `timeout`.
   */
  async invoke(
    input: Input | Command | null,
    options: RemoteOptions = {},
  ): Promise<RunResult<Output>> {
    const work = currentWork();
    const { thread, withId } = this.#address(work, input, options);
    return this.#result(
      work,
      thread,
      withId((own) => this.#give(work, input, own, thread)),
    );
  }

  /** Like `stream` of a local graph, but items are delivered at most once: some are lost if the thread's owner dies. */
  stream<const M extends StreamMode = "updates">(
    input: Input | Command | null,
    options: RemoteOptions & { readonly mode?: M | readonly M[] } = {},
  ): AsyncIterable<StreamItem<M>> & { readonly result: Promise<RunResult<Output>> } {
    const { mode = "updates" as M } = options;
    const work = currentWork();
    const { thread, withId } = this.#address(work, input, options);
    return this.#streamed(work, thread, mode, (watcher) =>
      withId((own) => this.#give(work, input, own, thread, watcher)),
    );
  }

  /** Streams a thread's items from now on, until its run ends or waits. The default mode is `"updates"`. */
  watch<const M extends StreamMode = "updates">(
    thread: string,
    options: { readonly mode?: M | readonly M[] } & Pick<RemoteOptions, "signal" | "timeout"> = {},
  ): AsyncIterable<StreamItem<M>> & { readonly result: Promise<RunResult<Output>> } {
    const { mode = "updates" as M, signal: detach, timeout } = options;
    const bounds = boundsOf({ detach, timeout });
    const work = currentWork();
    return this.#streamed(work, thread, mode, (watcher) =>
      this.#owners.wait(work, thread, bounds, watcher),
    );
  }

  /** Like `signal` of a local graph: delivers an event to the run's waiting nodes, and resolves when the run ends or waits again. */
  async signal(
    thread: string,
    event: string,
    value: unknown,
    options: Omit<RemoteOptions, "thread"> = {},
  ): Promise<RunResult<Output>> {
    const message = { name: event, value: value ?? null };
    const use = { name: `signal ${this.name}`, target: thread, id: options.id, value: message };
    const work = currentWork();
    const { withId } = addressOf(
      work,
      this.#mesh,
      { ...use, name: `${use.name} ${event}` },
      { ...options, thread },
    );
    const sending = withId((own) => this.#owners.follow(work, thread, "signal", message, own));
    return this.#result(work, thread, watchId(work, this.#mesh.log, use, sending));
  }

  /** Cancels a thread's run and compensates it. Resolves to false if no run was in progress. */
  async cancel(thread: string, reason?: string): Promise<boolean> {
    const response = await this.#owners.tell(
      thread,
      "cancel",
      reason === undefined ? {} : { reason },
    );
    return response as boolean;
  }

  /**
   * Deletes all stored data of a thread, so that its name can be reused. Resolves to false if the thread did not exist. Rejects with
   * `CONFLICT` while its run is unfinished. In a mesh with roles, only an admin may delete threads.
   */
  async delete(thread: string): Promise<boolean> {
    // Reading the thread refuses work for another tenant than the thread's.
    if (currentWork().tenant !== undefined) await this.getState(thread).catch(unlessMissing);
    if (this.#mesh.deleteThread) return this.#mesh.deleteThread(graphContract(this.name), thread);
    throw new MeshError("INVALID_CONTRACT", "This mesh cannot delete threads.");
  }

  /** The state of a thread, now or at a checkpoint. Rejects with `NO_RUN` for an unknown thread. */
  async getState(
    thread: string,
    options: { readonly checkpoint?: number } = {},
  ): Promise<StateSnapshot> {
    try {
      return await this.#recorded.getState(thread, options);
    } catch (error) {
      // Only the thread's owner has the graph's reducers.
      if (this.#graph !== undefined || !isMeshError(error, "GRAPH_CHANGED")) throw error;
      return (await this.#owners.tell(thread, "state", options)) as StateSnapshot;
    }
  }

  /** The checkpoints of a thread, newest first: all of them, or as many as `limit` says. */
  async getStateHistory(thread: string, options: HistoryOptions = {}): Promise<StateSnapshot[]> {
    return Array.fromAsync(this.checkpoints(thread, options));
  }

  /** Like {@link getStateHistory}, but reads the checkpoints lazily, for threads with a long history. */
  checkpoints(thread: string, options: HistoryOptions = {}): AsyncGenerator<StateSnapshot, void> {
    const tell = (page: GraphCommands["history"]) => this.#owners.tell(thread, "history", page);
    return readCheckpoints(this.#recorded, this.#graph ? undefined : tell, thread, options);
  }

  /** Applies an update to the state of a thread that is not executing. */
  async updateState(thread: string, update: Partial<Input>): Promise<void> {
    const strays = this.#graph && droppedOfUpdate(this.#graph.plan, update);
    await this.#owners.tell(thread, "update", { update, ...(strays && { strays }) });
  }

  /** Like `applyTimeouts` of a local graph. */
  async applyTimeouts(thread: string): Promise<number> {
    return (await this.#owners.tell(thread, "applyTimeouts", null)) as number;
  }

  /** Creates a new thread from the state of `thread` at a checkpoint, and returns the new thread's name. */
  async fork(
    thread: string,
    options: { readonly checkpoint?: number; readonly to?: string } = {},
  ): Promise<string> {
    const { checkpoint, to = newId() } = options;
    const message = { from: thread, ...(checkpoint !== undefined && { checkpoint }) };
    try {
      await this.#owners.tell(to, "fork", message);
    } catch (error) {
      // With a generated name, a conflict means that an owner created this fork and died before it replied.
      if (options.to !== undefined || !isMeshError(error, "CONFLICT")) throw error;
      if (error.details !== undefined) throw error; // `thread` belongs to another tenant
    }
    return to;
  }

  /** Like `replay` of a local graph. Throws `INVALID_CONTRACT` if `remoteGraph` was given only the graph's name. */
  replay<const M extends Exclude<StreamMode, "custom" | "tokens">>(
    thread: string,
    options: { readonly mode: M | readonly M[]; readonly upTo?: number },
  ): AsyncIterable<StreamItem<M>> {
    if (this.#graph !== undefined) return this.#graph.replay(thread, options);
    throw new MeshError(
      "INVALID_CONTRACT",
      `To replay thread ${thread}, remoteGraph() needs the graph, not its name.`,
    );
  }

  /** Asks a host for the graph's version, drawings and input schema. */
  async describe(): Promise<GraphDescription> {
    return (await this.#owners.tell("", "describe", null)) as GraphDescription;
  }

  /**
   * Asks each hosted version of the graph which waiting runs it cannot continue. Each version reads runs for at most `within` (default 5 s,
   * at most 20 s), and changes nothing.
   */
  async checkRuns({ within = "5s" }: { readonly within?: Duration } = {}): Promise<RunsCheck[]> {
    const checkMs = Math.min(MAX_CHECK_MS, Math.max(1, toMs(within)));
    const response = await new HostedVersions(this.#mesh, this.name).ask({ checkMs });
    return response.flatMap(({ check }) => check ?? []);
  }

  #address(work: Work, input: Input | Command | null, options: RemoteOptions) {
    if (input instanceof Command)
      return addressOf(
        work,
        this.#mesh,
        { name: `resume ${this.name}`, value: [input.resume, input.interrupt] },
        options,
      );
    // Without an input the thread only continues, which repeats nothing.
    return addressOf(
      work,
      this.#mesh,
      input === null ? undefined : { name: `run ${this.name}`, value: input },
      options,
      input,
    );
  }

  #give(
    work: Work,
    input: Input | Command | null,
    options: RemoteOptions,
    thread: string,
    watcher?: Watcher,
  ): Promise<RunStatusReply> {
    const { busy } = options;
    const breakpoints = breakpointsIn(options);
    if (input === null)
      return this.#owners.follow(work, thread, "goOn", breakpoints, options, watcher);
    if (input instanceof Command) {
      const { resume: value, interrupt } = input;
      if (value === undefined) {
        throw new MeshError("INVALID_INPUT", "A command without resume is for nodes to return.");
      }
      const { answerer, question } = options;
      const message = {
        value,
        answerer,
        question,
        ...breakpoints,
        ...(interrupt !== undefined && { interrupt }),
      };
      const use = {
        name: `resume ${this.name}`,
        target: thread,
        id: options.id,
        value: [value, interrupt],
      };
      const sending = this.#owners.follow(work, thread, "answer", message, options, watcher);
      return watchId(work, this.#mesh.log, use, sending);
    }
    const strays = this.#graph && droppedOfInput(this.#graph.plan, input);
    const message = { input, ...breakpoints, ...(busy && { busy }), ...(strays && { strays }) };
    return this.#owners.follow(work, thread, "invoke", message, options, watcher);
  }

  async #result(
    work: Work,
    thread: string,
    resting: Promise<RunStatusReply>,
  ): Promise<RunResult<Output>> {
    const reply = await waitingFor(work, resting);
    const { status, run, interrupts, output, paused, large, error } = reply;
    if (error !== undefined) throw fromWireError(error);
    const waiting = status === "waiting";
    const read = large
      ? restOf(reply, thread, await this.#store.read(thread), this.#graph?.plan, this.name)
      : { output, interrupts };
    if (reply.mayHold) this.#owners.lists.keep(thread, read.output);
    return {
      thread,
      run,
      status: waiting ? "waiting" : "completed",
      output: read.output as Output,
      interrupts: read.interrupts,
      ...(paused && { paused }),
    };
  }

  /** Fetches a large stream item. Undefined if the item is lost, as happens when the thread's owner changes. */
  async #fetch(thread: string, item: GraphCommands["item"]): Promise<StreamItem | undefined> {
    const response = this.#owners.tell(
      thread,
      "item",
      item,
      newId(),
      boundsOf({ timeout: FETCH_MS }),
    );
    const bytes = await response.catch(() => null);
    return bytes instanceof Uint8Array ? (decodePayload(bytes) as StreamItem) : undefined;
  }

  #streamed<M extends StreamMode>(
    work: Work,
    thread: string,
    mode: M | readonly M[],
    begin: (watcher: Watcher) => Promise<RunStatusReply>,
  ): AsyncIterable<StreamItem<M>> & { readonly result: Promise<RunResult<Output>> } {
    const watch = newId();
    const modes = typeof mode === "string" ? [mode] : mode;
    const stream = new RunStream<StreamItem<M>>(modes);
    const add = (item: StreamItem | undefined): void => {
      if (item && stream.behind < MAX_BEHIND) stream.add(item);
    };
    /** Set once a large item is fetched. Later items queue behind the fetch to keep their order. */
    let fetching: Promise<void> | undefined;
    const subscribed = this.#mesh.subscribe(
      GraphStreams,
      (value) => {
        const { seq, item } = value as { readonly seq: number; readonly item: StreamItem | null };
        if (item !== null && fetching === undefined) return add(item);
        const take = async () => add(item ?? (await this.#fetch(thread, { watch, seq })));
        fetching = fetching ? fetching.then(take) : take();
      },
      { where: { watch } },
    );
    const refused = needing(
      { right: "runs", kind: "graph", name: GRAPH_PREFIX + this.name },
      `run or watch graph ${this.name}`,
    );
    const result = subscribed.catch(refused).then(async (subscription) => {
      try {
        return await this.#result(work, thread, begin({ watch, modes }));
      } finally {
        await subscription.unsubscribe();
        await fetching;
      }
    });
    return stream.until(result);
  }
}

function unlessMissing(error: unknown): void {
  if (!isMeshError(error, "NO_RUN")) throw error;
}
