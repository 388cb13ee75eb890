import {
  MeshError,
  canceledError,
  isMeshError,
  oneAtATime,
  type Journal,
  type TaskState,
} from "@plexus/core";
import { digest, keys, type Append, type JournalPort, type Run } from "./journal.ts";
import type { Address } from "./stored-thread.ts";

/** The part of a mesh that stores and locks the threads of a LangGraph.js graph. */
export interface LangGraphMesh {
  journal(contract: Journal): unknown;
  lease(
    name: string,
    options: { readonly wait: number; readonly signal: AbortSignal },
  ): Promise<{ readonly signal: AbortSignal; release(): Promise<void> }>;
  readonly tasks: {
    get(
      id: string,
      options: { readonly agent: string },
    ): { status(): Promise<{ readonly state: TaskState }> };
  };
}

/** The mesh and the journal in which a saver stores its threads. */
export interface SaverStore {
  readonly mesh: LangGraphMesh;
  readonly name: string;
  readonly journal: JournalPort;
}

/** The request that wants to acquire a thread. */
export interface LeaseRequest {
  readonly agent: string;
  readonly signal: AbortSignal;
  /** Whether the agent takes tasks. */
  readonly durable: boolean;
  /** The id of the task being handled. Undefined for a plain call. */
  readonly task: string | undefined;
}

/** The key under which a run's configuration passes its {@link ThreadLease} to the saver. */
export const THREAD_LEASE = "__plexus_tenure";

/** How long a call waits for a thread's lease: slightly longer than a dead host's lease lasts. */
const LEASE_WAIT_MS = 12_000;
const POSTPONE_MS = 500;
const ACTIVE_STATES: ReadonlySet<TaskState> = new Set(["submitted", "working", "input_required"]);

/** The error for a thread that another run holds. For a task it is a temporary refusal, which does not count as an attempt. */
export function threadTaken({ agent, task }: LeaseRequest, thread: string): MeshError {
  return new MeshError("CONFLICT", `A run of ${agent} is under way on thread ${thread}.`, {
    details: task === undefined ? {} : { retryAfterMs: POSTPONE_MS },
  });
}

/**
 * One run's ownership of a thread. A lease excludes other hosts. Each write is conditional on the index still ending with this run's
 * previous write, so a host that stalls past the end of its lease is fenced.
 */
export class ThreadLease {
  readonly thread: string;
  /** The record of the thread's previous run. */
  readonly previous: Run | undefined;
  /** Fires when the thread is lost or given back, or when a write has failed. */
  readonly signal: AbortSignal;
  readonly #saverStore: SaverStore;
  readonly #lease: { release(): Promise<void> };
  readonly #failed = new AbortController();
  readonly #inTurn = oneAtATime();
  #last: number | "none";
  #run: Run | undefined;

  private constructor(
    saverStore: SaverStore,
    thread: string,
    lease: Awaited<ReturnType<LangGraphMesh["lease"]>>,
    last: number | "none",
    previous: Run | undefined,
  ) {
    this.thread = thread;
    this.previous = previous;
    this.signal = AbortSignal.any([lease.signal, this.#failed.signal]);
    this.#saverStore = saverStore;
    this.#lease = lease;
    this.#last = last;
  }

  /** Acquires a thread. Rejects with `CONFLICT` while another host holds it, or an unfinished task has started a run on it. */
  static async acquire(
    saverStore: SaverStore,
    thread: string,
    leaseRequest: LeaseRequest,
  ): Promise<ThreadLease> {
    const { signal, task } = leaseRequest;
    const wait = task === undefined ? LEASE_WAIT_MS : 0;
    const lease = await saverStore.mesh
      .lease(`${saverStore.name}-${digest(thread)}`, { wait, signal })
      .catch((error: unknown) => {
        const taken = isMeshError(error, "CONFLICT") || isMeshError(error, "TIMEOUT");
        throw taken && !signal.aborted ? threadTaken(leaseRequest, thread) : error;
      });
    try {
      const last = await saverStore.journal.records.last(keys.index(thread));
      const previous = last?.type === "entry" ? last.data.run : undefined;
      if (await isReserved(saverStore, previous?.task, leaseRequest))
        throw threadTaken(leaseRequest, thread);
      return new ThreadLease(saverStore, thread, lease, last?.sequence ?? "none", previous);
    } catch (error) {
      await lease.release();
      throw error;
    }
  }

  /** Whether this ownership covers the thread. A node may pass its configuration to another graph, with another thread or saver. */
  holds(journal: JournalPort, thread: string): boolean {
    return journal === this.#saverStore.journal && thread === this.thread;
  }

  /** Records which run holds the thread, or how the run ended. The first such record fences earlier owners. */
  note(run: Run): Promise<void> {
    this.#run = run;
    return this.commit(undefined, []);
  }

  /** Stores the appends atomically with an index entry. Rejects with `FENCED` if another process has written to the thread. */
  commit(about: Address | undefined, appends: readonly Append[]): Promise<void> {
    const { thread } = this;
    const events = { type: "entry", data: { thread, about, run: this.#run } } as const;
    return this.#inTurn(async () => {
      this.signal.throwIfAborted();
      try {
        const entry = { key: keys.index(thread), events, expected: this.#last };
        const [stored] = await this.#saverStore.journal.appendAll([entry, ...appends]);
        this.#last = stored!.sequence;
      } catch (cause) {
        const text = `Thread ${thread} was changed or deleted by another process while this run had it.`;
        this.fail(
          isMeshError(cause, "CONFLICT") ? new MeshError("FENCED", text, { cause }) : cause,
        );
        throw this.signal.reason;
      }
    });
  }

  /** Aborts the run, because its later writes could not be stored in order. */
  fail(error: unknown): void {
    this.#failed.abort(error);
  }

  /** Releases the thread, after any write in flight has finished. */
  async release(): Promise<void> {
    this.fail(canceledError(`The run on thread ${this.thread} has ended.`));
    await this.#inTurn(() => this.#lease.release());
  }
}

/** Whether an unfinished task reserves the thread. A task keeps its thread between attempts, so that no other run starts in between. */
async function isReserved(
  { mesh }: SaverStore,
  owner: string | undefined,
  { agent, durable, task }: LeaseRequest,
): Promise<boolean> {
  if (!durable || owner === undefined || owner === task) return false;
  try {
    return ACTIVE_STATES.has((await mesh.tasks.get(owner, { agent }).status()).state);
  } catch (error) {
    if (isMeshError(error, "NO_TASK")) return false;
    throw error;
  }
}
