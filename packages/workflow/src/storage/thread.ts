import { MeshError, type Checkpointer, type StoredThread } from "@plexus/core";
import type { Channel } from "../model/channel.ts";
import type { Effect, ThreadEvent } from "../model/event.ts";
import { Machine } from "../engine/machine.ts";
import type { Plan } from "../model/plan.ts";
import { decodeEvents, decodeSnapshot, type Recorded } from "./record.ts";
import { emptyRun, type RunState } from "../model/run.ts";
import { initialValues } from "../engine/schedule.ts";
import { planOf, recordedGraph, type RecordedGraph } from "../model/recorded-graph.ts";

/** Rebuilds a thread's state by applying its events, each under the graph version that recorded it. */
export class ThreadReader {
  readonly #current: Plan;
  readonly #standIn: Channel | undefined;
  #machine: Machine;
  #graph: RecordedGraph | undefined;
  /** The position of the last applied event, or 0 if there is none. */
  position = 0;
  at = 0;

  /** @param standIn replaces the channels whose reducers `current` does not have */
  constructor(current: Plan, snapshot?: StoredThread["snapshot"], standIn?: Channel) {
    this.#standIn = standIn;
    this.#current = current;
    if (snapshot === undefined) {
      this.#machine = new Machine(current, emptyRun(initialValues(current)));
      return;
    }
    const { at, graph, run } = decodeSnapshot(snapshot.parts);
    this.position = snapshot.position;
    this.at = at;
    this.#graph = graph;
    this.#machine = new Machine(this.#planOf(graph), run);
  }

  get run(): RunState {
    return this.#machine.run;
  }

  get plan(): Plan {
    return this.#machine.plan;
  }

  /** The graph that recorded the latest events. Undefined if no graph is recorded. */
  get graph(): RecordedGraph | undefined {
    return this.#graph;
  }

  /** Applies a recorded event. Throws `GRAPH_CHANGED` if the event is not valid in the current state. */
  apply({ event, position, at }: Recorded): readonly Effect[] {
    const effects = this.#apply(event);
    if (effects === undefined) {
      throw new MeshError(
        "GRAPH_CHANGED",
        `Record ${position} (${event.type}) does not follow from what stands before it.`,
        { details: { position } },
      );
    }
    this.position = position;
    this.at = at;
    return effects;
  }

  #apply(event: ThreadEvent): readonly Effect[] | undefined {
    if (event.type !== "graph") return this.#machine.handle(event);
    const fresh = this.#graph === undefined && event.state === undefined;
    this.#graph = event.graph;
    const plan = this.#planOf(event.graph);
    const run = fresh ? emptyRun(initialValues(plan)) : (event.state ?? this.run);
    this.#machine = new Machine(plan, run);
    return [];
  }

  #planOf(graph: RecordedGraph): Plan {
    return graph.hash === this.#current.hash && graph.version === this.#current.version
      ? this.#current
      : planOf(graph, this.#current, this.#standIn);
  }
}

/** Reads a thread to its end. */
export function readThread(current: Plan, stored: StoredThread, standIn?: Channel): ThreadReader {
  const reader = new ThreadReader(current, stored.snapshot, standIn);
  const all = [...decodeEvents(stored.records)];
  // Skip the events before the last record with a whole state, because they may need reducers that no longer exist.
  const from = all.findLastIndex(
    ({ event }) => event.type === "graph" && event.state !== undefined,
  );
  for (const recorded of from > 0 ? all.slice(from) : all) reader.apply(recorded);
  return reader;
}

/** Reads the thread as it was before the run `last` started. Undefined if `last` is not the thread's latest run. */
export async function readBefore(
  checkpointer: Checkpointer,
  thread: string,
  last: string,
): Promise<StoredThread | undefined> {
  for (let upTo = Infinity; upTo > 0;) {
    // Search backwards, one snapshot at a time, for a `start` event.
    const { snapshot, records } = await readFromSnapshot(checkpointer, thread, upTo);
    const begin = snapshot?.position ?? 0;
    let previous = begin;
    let found: { readonly run: string; readonly behind: number } | undefined;
    for (const { event, position } of decodeEvents(records)) {
      if (event.type === "start") found = { run: event.run, behind: previous };
      previous = position;
    }
    if (found !== undefined) {
      if (found.run !== last) return undefined;
      return checkpointer.read(thread, { upTo: found.behind });
    }
    upTo = begin;
  }
  return undefined;
}

/** Reads the last snapshot strictly before position `upTo`, and the records from there up to `upTo`. */
export async function readFromSnapshot(
  checkpointer: Checkpointer,
  thread: string,
  upTo: number,
): Promise<StoredThread> {
  const stored = await checkpointer.read(thread, { upTo, behind: upTo });
  const isBehind = stored.snapshot === undefined || stored.snapshot.position < upTo;
  // Some checkpointers ignore `behind`. Read the whole thread in that case.
  return isBehind || upTo === 0 ? stored : checkpointer.read(thread, { upTo, whole: true });
}

/** The `graph` record that precedes the first event of each graph version. */
export function graphEvent(plan: Plan, state?: RunState): ThreadEvent {
  return { type: "graph", graph: recordedGraph(plan), ...(state ? { state } : {}) };
}
