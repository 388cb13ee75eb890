import {
  asRecorded,
  failureFacts,
  toMeshError,
  withFacts,
  type ThreadHandover,
  type ThreadState,
} from "@plexus/core";
import { Machine } from "../engine/machine.ts";
import type { Effect, RunEvent } from "../model/event.ts";
import type { Plan } from "../model/plan.ts";
import { recordedGraph } from "../model/recorded-graph.ts";
import type { RunState } from "../model/run.ts";
import { locate, onlyAsks, wakesAt } from "../model/task-lookup.ts";
import { isOver } from "../model/task.ts";
import { RunChildren, runName } from "../stopping/run-children.ts";
import { StoppedNodes } from "../stopping/stopped-nodes.ts";
import { encodeSnapshot } from "../storage/record.ts";
import type { RunLog } from "../threads/run-log.ts";
import { graphEvent } from "../storage/thread.ts";
import type { Host } from "./execute.ts";

/** Receives the events, custom values and tokens of a run. */
export interface Listener {
  event(event: RunEvent, effects: readonly Effect[], machine: Machine): void;
  tell(mode: "custom" | "tokens", node: string, value: unknown): void;
  /** Backpressure: returns a promise that the run must await if the listener is behind. */
  room(): Promise<void> | undefined;
}

/** The part of the driver that a recorder calls. */
interface Performer {
  isActive(): boolean;
  perform(effects: readonly Effect[]): void;
  stop(error: unknown): void;
}

/** The thread, host and log of a run. */
export interface RunSetting {
  readonly thread: string;
  readonly host: Host;
  readonly log: RunLog | undefined;
  /** Whether the checkpointer wakes a sleeping run when its timer is due. */
  readonly wakes: boolean;
}

/** An event to apply, with its encoded records if the run has a log. */
interface Recordable {
  readonly event: RunEvent;
  readonly records?: Uint8Array[];
}

/** A run that sleeps longer than this is unloaded from memory, provided that the checkpointer wakes it. */
const MIN_SLEEP_MS = 30_000;

/** Applies events to a {@link Machine}, records them, and releases their effects once durability and listeners allow. */
export class Recorder {
  readonly listeners = new Set<Listener>();
  readonly children: RunChildren;
  readonly stoppedNodes: StoppedNodes;
  readonly #setting: RunSetting;
  readonly #performer: Performer;
  #machine: Machine;

  /** @param inherited ids of the tasks that another process may have been executing */
  constructor(machine: Machine, setting: RunSetting, performer: Performer, inherited: string[]) {
    const { thread, host, log } = setting;
    this.#machine = machine;
    this.#setting = setting;
    this.#performer = performer;
    const nameOf = (run: string): string => runName(this.plan.name, thread, run);
    this.children = new RunChildren(this, nameOf, host.client);
    this.stoppedNodes = new StoppedNodes(this, thread, inherited);
    log?.follow(() => this.#state);
  }

  get plan(): Plan {
    return this.#machine.plan;
  }

  get run(): RunState {
    return this.#machine.run;
  }

  get active(): boolean {
    return this.#performer.isActive();
  }

  get handover(): ThreadHandover | undefined {
    return this.#setting.log?.handover;
  }

  stored(): Promise<void> | undefined {
    return this.#setting.log?.stored();
  }

  /** Applies and records an event. Returns false if the event is stale. Throws `UNENCODABLE`. */
  take(event: RunEvent): boolean {
    return this.#apply(this.#encode(event));
  }

  takeAll(events: readonly RunEvent[]): void {
    this.#inOneWrite(() => events.every((event) => this.take(event)));
  }

  /** Like {@link take}, but fails the node if its result cannot be encoded. */
  takeOutcome(event: RunEvent): void {
    let recorded: Recordable;
    try {
      recorded = this.#encode(event);
    } catch (error) {
      if (!("task" in event)) throw error;
      const node = locate(this.plan, this.run, event.task)?.task.node ?? "";
      const failed = { task: event.task, node, error: toMeshError(error).toJSON() };
      recorded = this.#encode({ type: "failed", ...failed });
    }
    this.#apply(recorded);
  }

  /** Finishes the cleanup after a cancellation or failure that an earlier owner left incomplete. */
  resume(): void {
    if (this.children.canceling === undefined) this.children.cancelIfDue();
    this.#settleStopped();
  }

  canRewrite(): boolean {
    return this.#setting.log?.takesState(graphEvent(this.plan, this.run)) ?? true;
  }

  rewrite(effects: readonly Effect[]): void {
    const { log } = this.#setting;
    this.#machine = new Machine(this.plan, this.run);
    log?.add(log.encode(graphEvent(this.plan, this.run)).records);
    if (effects.length > 0) this.release(effects);
  }

  /** Whether to unload the run until this time. Always true if it only waits for answers, because its caller needs the questions now. */
  sleepsUntil(until: number): boolean {
    const { host, wakes } = this.#setting;
    const leftMs = until - host.now();
    return leftMs > 0 && ((wakes && leftMs > MIN_SLEEP_MS) || onlyAsks(this.run));
  }

  /** Copies a value for a node, so that the node's mutations do not change the recorded value that the next attempt reads. */
  copy(value: unknown): unknown {
    try {
      return this.#setting.log === undefined ? value : asRecorded(value);
    } catch {
      return value; // a schema transformed the answer into an unencodable value, which need not be recorded yet
    }
  }

  /** Encodes an event and decodes it again, so that the run acts on the same data that another process would read. */
  #encode(event: RunEvent): Recordable {
    const recorded = this.#setting.log?.encode(event);
    if (recorded === undefined) return { event };
    if (event.type === "failed" && recorded.event.type === "failed") {
      withFacts(recorded.event.error, failureFacts(event.error)); // encoding has made a copy
    }
    return recorded;
  }

  #apply({ event, records }: Recordable): boolean {
    const { log, host } = this.#setting;
    const { run } = this;
    const before = { tasks: run.tasks, step: run.step, failed: run.error !== undefined };
    let effects = this.#machine.handle(event);
    if (effects === undefined) return false;
    const stopped = this.stoppedNodes.find(event, before);
    if (stopped) {
      const aborts = effects.filter(({ type }) => type === "abort");
      this.#inOneWrite(() => {
        if (records) log?.add(records);
        if (this.stoppedNodes.record(stopped, before)) effects = aborts;
      });
    } else if (records) log?.add(records);
    log?.snapshotIfDue((most) =>
      encodeSnapshot({ at: host.now(), graph: recordedGraph(this.plan), run }, most),
    );
    if (event.type === "cancel") this.children.cancelIfDue();
    for (const listener of this.listeners) listener.event(event, effects, this.#machine);
    if (stopped) this.#settleStopped();
    if (effects.length > 0) this.release(effects);
    return true;
  }

  #settleStopped(): void {
    this.stoppedNodes.settle()?.catch((error: unknown) => this.#performer.stop(error));
  }

  #inOneWrite(work: () => void): void {
    const { log } = this.#setting;
    if (log) log.batch(work);
    else work();
  }

  release(effects: readonly Effect[]): void {
    const { log } = this.#setting;
    const awaited = log?.mustWait === true ? [log.stored()] : [];
    for (const listener of this.listeners) {
      const room = listener.room();
      if (room !== undefined) awaited.push(room);
    }
    if (awaited.length === 0) return this.#performer.perform(effects);
    Promise.all(awaited).then(
      () => this.#performer.perform(effects),
      (error: unknown) => this.#performer.stop(error),
    );
  }

  get #state(): ThreadState {
    const { status } = this.run;
    if (status === "failed" || status === "canceled") return status;
    if (isOver(this.run)) return "over";
    const until = wakesAt(this.run);
    if (until === Infinity) return "waiting";
    return this.sleepsUntil(until) ? { until } : "busy";
  }
}
