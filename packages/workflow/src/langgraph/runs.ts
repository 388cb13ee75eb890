import { MeshError, currentWork, isMeshError, isObject } from "@plexus/core";
import { newId } from "../model/id.ts";
import { planStart, fresh, type Ask, type StartPlan } from "./start-plan.ts";
import type { LangGraphChunk, LangGraphMode, LangGraphResume, LangGraphState } from "./contract.ts";
import { toPlain } from "./data.ts";
import { toCoded } from "./errors.ts";
import { saverStoreOf } from "./saver.ts";
import {
  THREAD_LEASE,
  ThreadLease,
  threadTaken,
  type LeaseRequest,
  type SaverStore,
} from "./thread-lease.ts";
import { checkOwner } from "./thread-owner.ts";
import {
  INTERRUPT,
  digestOf,
  questionsOf,
  readThread,
  type LangGraph,
  type OpenQuestion,
  type Question,
  type ThreadState,
} from "./thread-state.ts";

/** Options of `langGraphHandlers`. */
export interface LangGraphOptions {
  /** The maximum number of steps in a run. Callers may ask for fewer. Default: the caller's limit, or else LangGraph's 25. */
  readonly recursionLimit?: number;
  /** Additional LangGraph configuration for every run: `context`, `tags`, `metadata`, `store`, … */
  readonly config?: Readonly<Record<string, unknown>>;
}

/** The part of a handler's context that this module uses. */
export interface Call {
  readonly signal: AbortSignal;
  readonly id?: string;
  effect?(name: string, run: () => string): Promise<string>;
  /** @internal The id of a request that its caller repeats until it has recorded the outcome. Such a request is treated like a task. */
  readonly step?: string;
}

/** The stream options of a request. */
export interface Watched {
  readonly mode?: LangGraphMode | readonly LangGraphMode[] | undefined;
  readonly subgraphs?: boolean | undefined;
}

/** A call that begins a run. */
export interface StartRequest extends Watched {
  readonly input: unknown;
  readonly thread?: string | undefined;
  readonly recursionLimit?: number | undefined;
}

/** A call that reads a thread. */
export interface StateRequest {
  readonly thread: string;
  readonly checkpoint?: string | undefined;
}

/** An item of LangGraph's stream when several modes are requested. */
type Item = [path: string[], mode: LangGraphMode, data: unknown];

/** The state at which a run has stopped, and its open questions. `open` is undefined if the run has completed. */
interface Outcome {
  readonly values: unknown;
  readonly open: OpenQuestion[] | undefined;
}

/** Runs a hosted graph, one run per thread at a time. LangGraph itself would let two runs overwrite each other's checkpoints. */
export class LangGraphRuns {
  readonly #name: string;
  readonly #durable: boolean;
  readonly #graph: LangGraph;
  readonly #options: LangGraphOptions;
  /** Present if the graph keeps its threads on the broker. */
  readonly #saverStore: SaverStore | undefined;
  readonly #busy = new Set<string>();

  constructor(name: string, durable: boolean, graph: LangGraph, options: LangGraphOptions) {
    this.#name = name;
    this.#durable = durable;
    this.#graph = graph;
    this.#options = options;
    this.#saverStore = saverStoreOf(graph.checkpointer);
    if (durable && this.#saverStore === undefined) {
      const text = `${name} is durable, so compile its graph with { checkpointer: langGraphSaver(…) }.`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
  }

  start(request: StartRequest, call: Call): AsyncGenerator<LangGraphChunk, unknown> {
    return this.#run({ input: request.input }, request, call, this.#leaseRequest(call));
  }

  resume(request: LangGraphResume & Watched, call: Call): AsyncGenerator<LangGraphChunk, unknown> {
    const { resume, interrupt } = request;
    return this.#run({ resume, interrupt }, request, call, this.#leaseRequest(call));
  }

  async state(thread: string, id?: string): Promise<LangGraphState> {
    await checkOwner(this.#graph, this.#configurableOf(thread));
    const found = await this.#read(thread, id);
    if (found === undefined) {
      const what = id === undefined ? "" : ` at checkpoint ${id}`;
      throw new MeshError("NO_RUN", `${this.#name} knows nothing of thread ${thread}${what}.`);
    }
    const { checkpoint, at, values, next, open } = found;
    return { thread, checkpoint, at, values: toPlain(values), next, interrupts: open };
  }

  #leaseRequest({ id, signal, step }: Call): LeaseRequest {
    const task = step ?? (this.#durable && currentWork().request?.durable ? id : undefined);
    return { agent: this.#name, durable: this.#durable, signal, task };
  }

  async *#run(
    ask: Ask,
    request: Omit<StartRequest, "input">,
    call: Call,
    leaseRequest: LeaseRequest,
  ): AsyncGenerator<LangGraphChunk, unknown> {
    const { signal, task } = leaseRequest;
    // Do not use the task's id as the run's: a later task with the same key reuses that id once this result has expired.
    const recorded = task && (call.step ?? (await call.effect?.("run", () => newId())));
    const { thread = recorded ?? newId() } = request;
    if (this.#busy.has(thread)) throw threadTaken(leaseRequest, thread);
    this.#busy.add(thread);
    let threadLease: ThreadLease | undefined;
    try {
      if (this.#saverStore)
        threadLease = await ThreadLease.acquire(this.#saverStore, thread, leaseRequest);
      const claim = await checkOwner(this.#graph, this.#configurableOf(thread, threadLease));
      let startPlan: StartPlan;
      if (threadLease === undefined) {
        startPlan = fresh(
          this.#name,
          thread,
          ask,
          "input" in ask ? undefined : await this.#read(thread),
        );
      } else {
        const run = { id: recorded ?? digestOf(ask), task };
        startPlan = planStart(
          this.#name,
          this.#graph,
          threadLease,
          run,
          ask,
          await this.#read(thread),
        );
        await threadLease.note(startPlan.run!);
      }
      await claim?.();
      const { values, open } =
        startPlan.outcome ??
        (yield* this.#execute(thread, startPlan.input, request, signal, threadLease));
      await threadLease?.note({
        ...startPlan.run!,
        ended: open === undefined ? "completed" : "waiting",
      });
      if (open === undefined) return { status: "completed", thread, output: this.#output(values) };
      return { status: "waiting", thread, values: toPlain(values) ?? {}, interrupts: open };
    } catch (error) {
      if (signal.aborted) throw signal.reason;
      if (threadLease?.signal.aborted)
        throw unstored(threadLease.signal.reason, thread, task !== undefined);
      const state = await this.#read(thread).catch(() => undefined); // the state only adds the failed node to the error
      throw toCoded(error, thread, state?.culprit, task !== undefined);
    } finally {
      await threadLease?.release();
      this.#busy.delete(thread);
    }
  }

  async *#execute(
    thread: string,
    input: unknown,
    { mode = [], subgraphs = false, recursionLimit }: Omit<StartRequest, "input">,
    signal: AbortSignal,
    threadLease: ThreadLease | undefined,
  ): AsyncGenerator<LangGraphChunk, Outcome> {
    const wanted: ReadonlySet<string> = new Set([mode].flat());
    const { config } = this.#options;
    const stream = await this.#graph.stream(input, {
      // By default LangGraph begins a step before the last one is stored, so a crash would repeat both.
      ...(threadLease && config?.["checkpointDuring"] === undefined && { durability: "sync" }),
      ...config,
      ...this.#limit(recursionLimit),
      configurable: this.#configurableOf(thread, threadLease),
      streamMode: [...new Set([...wanted, "values"])],
      subgraphs,
      signal: threadLease === undefined ? signal : AbortSignal.any([signal, threadLease.signal]),
    });
    let values: unknown;
    let asked: Question[] | undefined;
    for await (const item of stream) {
      const [path, kind, data] = (subgraphs ? item : [[], ...(item as unknown[])]) as Item;
      if (wanted.has(kind)) yield { mode: kind, path, data: toPlain(data) };
      if (kind !== "values" || path.length > 0) continue;
      const open = isObject(data) ? data[INTERRUPT] : undefined;
      if (Array.isArray(open)) (asked ??= []).push(...(open as Question[]));
      else values = data;
    }
    return { values, open: asked && questionsOf(asked) };
  }

  #read(thread: string, checkpoint?: string): Promise<ThreadState | undefined> {
    return readThread(this.#name, this.#graph, {
      ...this.#configurableOf(thread),
      ...(checkpoint === undefined ? {} : { checkpoint_id: checkpoint }),
    });
  }

  #configurableOf(thread: string, threadLease?: ThreadLease) {
    const given = this.#options.config?.["configurable"] as object | undefined;
    return { ...given, thread_id: thread, ...(threadLease && { [THREAD_LEASE]: threadLease }) };
  }

  #limit(asked = Infinity): { readonly recursionLimit?: number } {
    const recursionLimit = Math.min(asked, this.#options.recursionLimit ?? Infinity);
    return recursionLimit === Infinity ? {} : { recursionLimit };
  }

  #output(values: unknown): unknown {
    const { outputChannels } = this.#graph;
    if (!Array.isArray(outputChannels) || !isObject(values)) return toPlain(values);
    const known = outputChannels.filter((key: string) => values[key] !== undefined);
    return Object.fromEntries(known.map((key: string) => [key, toPlain(values[key])]));
  }
}

/** The error of a run that has lost its thread or its broker. Retryable in a task, which continues from its last checkpoint. */
function unstored(reason: unknown, thread: string, inTask: boolean): MeshError {
  const error = toCoded(reason, thread, undefined, inTask);
  if (!inTask || !(isMeshError(error, "FENCED") || isMeshError(error, "TIMEOUT"))) return error;
  const { code, message, details } = error;
  return new MeshError(code, message, { cause: reason, details, retryable: true });
}
