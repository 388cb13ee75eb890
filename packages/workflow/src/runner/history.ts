import { isDeepStrictEqual } from "node:util";
import { MeshError, type WireError, type Checkpointer, type Work } from "@plexus/core";
import { pausedNodes } from "../model/breakpoint.ts";
import {
  answerSchemasOf,
  callerQuestionsOf,
  interruptsOf,
  pendingWaits,
  type Interrupt,
  type PendingWait,
} from "../model/interrupt.ts";
import { assertRecorded, readPast } from "../storage/past-states.ts";
import type { Plan } from "../model/plan.ts";
import { decodeEvents, decodeSnapshot, encodeSnapshot } from "../storage/record.ts";
import { assertOwnThread, type RunState, type RunStatus } from "../model/run.ts";
import { recordedGraph } from "../model/recorded-graph.ts";
import { itemsOf, type StreamItem, type StreamMode } from "./stream.ts";
import { isOver } from "../model/task.ts";
import { ThreadReader, readThread } from "../storage/thread.ts";
import { publicValues } from "./state-view.ts";

/** The maximum number of checkpoints that an error message lists. */
const NAMED = 12;

/** A thread's state at a checkpoint. */
export interface StateSnapshot {
  readonly thread: string;
  /** Identifies the checkpoint within its thread. Later checkpoints have higher numbers. */
  readonly checkpoint: number;
  /** When the checkpoint was recorded, in ms since the epoch. */
  readonly at: number;
  readonly run: string;
  readonly status: RunStatus;
  /** The number of steps that the run has taken. */
  readonly step: number;
  readonly values: Readonly<Record<string, unknown>>;
  /** Nodes that are being executed, or are due. */
  readonly next: readonly string[];
  readonly interrupts: readonly Interrupt[];
  /** The JSON Schemas of the expected answers, by interrupt id, for the interrupts that have a schema. */
  readonly answerSchemas?: Readonly<Record<string, unknown>>;
  /** @internal The keys of the questions that are meant for the caller, by interrupt id. */
  readonly callerQuestions?: Readonly<Record<string, string>>;
  readonly waits: readonly PendingWait[];
  /** The nodes that are paused at a breakpoint, if any. `invoke(null)` continues them. */
  readonly paused?: readonly string[];
  readonly error?: WireError;
}

/** Selects the checkpoints that `getStateHistory` returns. */
export interface HistoryOptions {
  /** The maximum number of checkpoints. */
  readonly limit?: number;
  /** Returns only checkpoints older than this one. */
  readonly before?: number;
  /** `false` omits the channel values, which saves memory when you only need the course of the runs. */
  readonly values?: boolean;
}

/** A channel that differs between two states. */
export interface StateDifference {
  readonly channel: string;
  readonly before: unknown;
  readonly after: unknown;
}

/** Compares two states of a graph, and lists what has changed in each channel. */
export function diffStates(
  before: Pick<StateSnapshot, "values">,
  after: Pick<StateSnapshot, "values">,
): StateDifference[] {
  const channels = new Set([...Object.keys(before.values), ...Object.keys(after.values)]);
  return [...channels]
    .map((channel) => ({
      channel,
      before: before.values[channel],
      after: after.values[channel],
    }))
    .filter((one) => !isDeepStrictEqual(one.before, one.after));
}

/** Reads and forks recorded threads. */
export class History {
  readonly #plan: Plan;
  readonly #checkpointer: Checkpointer | undefined;
  readonly #now: () => number;

  constructor(plan: Plan, checkpointer: Checkpointer | undefined, now: () => number) {
    this.#plan = plan;
    this.#checkpointer = checkpointer;
    this.#now = now;
  }

  async state(work: Work, thread: string, upTo?: number): Promise<StateSnapshot> {
    return snapshotOf(thread, await this.#read(work, thread, upTo));
  }

  /** Yields a thread's checkpoints lazily, newest first. */
  checkpoints(
    work: Work,
    thread: string,
    { limit: most, before, values = true }: HistoryOptions = {},
  ): AsyncGenerator<StateSnapshot, void> {
    const options = { most, before, values };
    return readPast(this.#plan, this.#kept, thread, options, (reader) => {
      assertOwnThread(work, reader.run, thread);
      return snapshotOf(thread, reader, values);
    });
  }

  async fork(work: Work, thread: string, upTo: number | undefined, to: string): Promise<string> {
    const { run, plan } = await this.#read(work, thread, upTo);
    const graph = recordedGraph(plan);
    if (await this.#isThere(to, run)) return to; // check before `own`, which would disturb a process executing the fork
    await using owned = await this.#kept.own(to);
    if (await this.#isThere(to, run)) return to;
    const { maxPartBytes } = this.#kept;
    await owned.snapshot(0, encodeSnapshot({ at: this.#now(), graph, run }, maxPartBytes));
    return to;
  }

  /** Whether this exact fork exists, left by an owner that died before it replied. Throws `CONFLICT` if another thread has the name. */
  async #isThere(thread: string, run: RunState): Promise<boolean> {
    const { snapshot, records } = await this.#kept.read(thread);
    if (snapshot === undefined && records.length === 0) return false;
    const same = snapshot && isDeepStrictEqual(decodeSnapshot(snapshot.parts).run, run);
    if (same && records.length === 0 && snapshot.position === 0) return true;
    throw new MeshError("CONFLICT", `There is a thread ${thread} already.`);
  }

  async *streamItems<M extends StreamMode>(
    work: Work,
    thread: string,
    modes: readonly M[],
    upTo = Infinity,
  ): AsyncGenerator<StreamItem<M>> {
    const wanted = new Set<StreamMode>(modes);
    const stored = await this.#kept.read(thread, { whole: true, upTo });
    assertRecorded(thread, stored);
    const reader = new ThreadReader(this.#plan, stored.snapshot);
    for (const recorded of decodeEvents(stored.records)) {
      const effects = reader.apply(recorded);
      assertOwnThread(work, reader.run, thread);
      const { event } = recorded;
      if (event.type !== "graph") yield* itemsOf(wanted, event, effects, reader) as StreamItem<M>[];
    }
  }

  async #read(work: Work, thread: string, checkpoint?: number): Promise<ThreadReader> {
    const isPosition =
      checkpoint === undefined || (Number.isSafeInteger(checkpoint) && checkpoint >= 0);
    const upTo = isPosition ? (checkpoint ?? Infinity) : Infinity;
    const stored = await this.#kept.read(thread, { upTo });
    if (checkpoint === undefined) assertRecorded(thread, stored);
    const reader = readThread(this.#plan, stored);
    assertOwnThread(work, reader.run, thread);
    const isThere = stored.snapshot !== undefined || stored.records.length > 0;
    // Require an exact match: a position between the records of a large event is not a checkpoint.
    if (checkpoint === undefined || (isThere && reader.position === checkpoint)) return reader;
    const found: number[] = [];
    const past = this.checkpoints(work, thread, { limit: NAMED + 1, values: false });
    for await (const one of past) found.push(one.checkpoint);
    // A fork without events has no checkpoints, so list its starting position.
    const there = found.length > 0 ? found : [(await this.#read(work, thread)).position];
    throw noCheckpoint(thread, checkpoint, there);
  }

  get #kept(): Checkpointer {
    if (this.#checkpointer !== undefined) return this.#checkpointer;
    throw new MeshError(
      "INVALID_CONTRACT",
      `Graph ${this.#plan.name} has no checkpointer, so nothing is recorded: compile it with one.`,
    );
  }
}

/** The error for an unknown checkpoint. It lists the newest checkpoints that exist. */
function noCheckpoint(thread: string, checkpoint: number, there: readonly number[]): MeshError {
  const older = there.length > NAMED ? ", and older ones" : "";
  const text = `Thread ${thread} has no checkpoint ${checkpoint}. There are: ${there.slice(0, NAMED).join(", ")}${older}.`;
  return new MeshError("INVALID_INPUT", text);
}

/** Converts a reader's current state to a {@link StateSnapshot}. */
export function snapshotOf(
  thread: string,
  { plan, run, position, at }: ThreadReader,
  withValues = true,
): StateSnapshot {
  const { status, step, error, tasks } = run;
  const paused = pausedNodes(run);
  const answerSchemas = answerSchemasOf(run);
  const callerQuestions = callerQuestionsOf(run);
  const open = isOver(run) ? [] : tasks.filter(({ state }) => state.is !== "done");
  return {
    thread,
    checkpoint: position,
    at,
    run: run.run,
    status,
    step,
    values: withValues ? publicValues(plan, run.values) : {},
    next: [...open.map(({ node }) => node), ...(isOver(run) ? [] : run.deferred)],
    interrupts: interruptsOf(run),
    ...(answerSchemas && { answerSchemas }),
    ...(callerQuestions && { callerQuestions }),
    waits: pendingWaits(run),
    ...(paused.length > 0 ? { paused } : {}),
    ...(error === undefined ? {} : { error }),
  };
}
