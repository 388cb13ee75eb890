import {
  ChurnMap,
  MeshError,
  canceledError,
  resolveDurability,
  settledWithin,
  type Agent,
} from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import type { DrainLimits } from "../../../base/drain-limits.ts";
import { Throttle } from "../../../base/throttle.ts";
import { NAK_LATER, giveBack } from "../negative-ack.ts";
import { EVENT } from "../message.ts";
import type { TaskFate } from "../ownership/held-run.ts";
import { LateAck } from "./delayed-ack.ts";
import { ResultCopier } from "../values/result-copier.ts";
import { taskReport, type InstanceReport } from "../../../runtime/membership/instance-report.ts";
import type { TaskMetrics } from "../../../base/metrics/metrics.ts";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import { ticker } from "../../../transport/connection/ticker.ts";
import { Puller } from "../../../transport/pulling/puller.ts";
import type { LocalFaults } from "../../../runtime/membership/local-faults.ts";
import { assertCanWork } from "./permissions.ts";
import type { Served } from "../../../messaging/calls/served-call.ts";
import { FlowControl } from "../flow/flow-control.ts";
import { Tenants } from "../tenants/tenants.ts";
import { WorkerPeers } from "../ownership/worker-peers.ts";
import { LaneHistory } from "../ownership/lane-history.ts";
import { Lanes } from "./lanes.ts";
import { TaskRun, type RunOwner } from "./run.ts";
import type { TaskServices } from "../services.ts";
import { PullBreaker } from "./pull-breaker.ts";
import type { Cancellation } from "../cancellation.ts";
import { OWN_LANE } from "../placement.ts";
import { RequestedCancels } from "./requested-cancels.ts";
import { SchemaMatcher } from "./schema-matcher.ts";
import { DeadlockDetector } from "./deadlock-detector.ts";
import { WaitingTasks, handBackWaiting } from "./waiting-tasks.ts";
import type { Activity, Work } from "../../../base/metrics/activity.ts";
import type { InstanceInfo } from "../../../runtime/directory.ts";
import type { HeldTasks } from "../../../runtime/runtime.ts";
import { TimeSlicer } from "../../../base/time-slice.ts";
import { taskId } from "../../../transport/tasks/task-lane.ts";
import { Executor } from "../../../runtime/executor/executor.ts";
import { TASK_GATES } from "./gates.ts";
import { StartAnnouncer } from "./start-announcer.ts";

/** The parts of a hosted agent that its task worker uses. */
export interface TaskHost {
  readonly contract: Agent;
  readonly info: InstanceInfo;
  readonly served: ReadonlyMap<string, Served>;
  readonly faults: LocalFaults;
  readonly slots: number;
  /** True if the user has set the slot count, which then also limits the workflow runs of each `graphTask`. */
  readonly limitsRuns: boolean;
  readonly activity: Activity;
  readonly drainLimits: DrainLimits;
  readonly held: HeldTasks | undefined;
  /** Called when a drain has returned every task. @param agoMs how long ago it stopped fetching */
  drained(agoMs: number): Promise<void> | false;
}

const onRefresh = ticker(10_000); // discovers the task queues whose announcement was missed
const OFFERS_PER_HOST = 30; // bounds the offers of a task that does not fit, because every host may hold a waiting parent
const MAX_POLL_MS = 30_000;
const HAND_BACK_MS = 500; // time for canceled handlers to finish

/** Executes the tasks of one hosted agent. Runs one task per slot, and fetches no more tasks than it has slots. */
export class TaskWorker implements RunOwner {
  readonly services: TaskServices;
  readonly agent: string;
  readonly instance: string;
  readonly runs = new ChurnMap<string, TaskRun>();
  readonly executor: Executor<TaskRun>;
  readonly work: Work;
  readonly peers: WorkerPeers;
  readonly history: LaneHistory;
  readonly slots: WaitingTasks;
  readonly cancellation: Cancellation;
  readonly schemaMatcher: SchemaMatcher;
  readonly flow: FlowControl;
  readonly tenants: Tenants;
  readonly chains: DeadlockDetector<TaskRun> = new DeadlockDetector<TaskRun>(this);
  readonly requestedCancels: RequestedCancels = new RequestedCancels(this);
  readonly #host: TaskHost;
  readonly #durable = new Map<string, NonNullable<ReturnType<RunOwner["served"]>>>();
  readonly #ackWaitMs: number;
  readonly #puller: Puller;
  readonly lanes: Lanes;
  readonly #turns = new TimeSlicer(() => this.#puller.schedule());
  readonly pullBreaker: PullBreaker;
  readonly #acks: LateAck;
  readonly #copier: ResultCopier;
  readonly #metrics = new Map<string, TaskMetrics>();
  #unwatch: (() => void) | undefined;
  #beats: NodeJS.Timeout | undefined;
  #stopRefreshing: (() => void) | undefined;
  /**
   * Refreshes lanes after a membership change. Throttled, so that all of an agent's hosts together refresh at most 1,000 times a second.
   */
  readonly #membershipChanged = new Throttle(
    () => void this.refresh().catch(() => undefined),
    () => this.services.runtime.directory.countOf(this.agent),
  );
  readonly #announcer = new StartAnnouncer();
  #idle: (() => void) | undefined;

  constructor(services: TaskServices, host: TaskHost, cancellation: Cancellation) {
    this.services = services;
    this.cancellation = cancellation;
    this.schemaMatcher = new SchemaMatcher(services.runtime, host.info, host.contract);
    this.agent = host.contract.name;
    this.instance = host.info.instance;
    this.#host = host;
    this.executor = new Executor<TaskRun>(services.runtime, {
      name: "task",
      owner: this.agent,
      halts: "capability",
      isStoppable: true,
      awaitsCanceled: false,
      gates: TASK_GATES,
    });
    this.work = host.activity.of("task");
    this.#acks = new LateAck(services);
    this.#copier = new ResultCopier(services);
    let ackWaitMs = Infinity;
    for (const [name, served] of host.served) {
      const { durable } = served.capability;
      if (durable === undefined) continue;
      const durability = resolveDurability(durable);
      ackWaitMs = Math.min(ackWaitMs, durability.ackWaitMs);
      this.#durable.set(name, { served, durability });
    }
    this.#ackWaitMs = ackWaitMs;
    this.peers = new WorkerPeers(services.runtime, this.agent, this.instance, ackWaitMs);
    this.history = new LaneHistory(services, this.peers, () => this.#puller.schedule());
    this.flow = new FlowControl(this, this.#durable.keys());
    this.#puller = this.#makePuller();
    this.lanes = new Lanes(services, host.info, this.#durable, this.#puller, this.history);
    this.tenants = new Tenants(this, [...this.#durable.keys()], this.lanes);
    this.pullBreaker = new PullBreaker(host.faults, this.lanes);
    this.slots = new WaitingTasks(this, this.#puller, this.lanes, host);
  }

  #makePuller(): Puller {
    const { runtime } = this.services;
    const prefix = `${runtime.subjects.inbox(runtime.client)}.work.${this.instance}`;
    // Keep pull requests short, so that a hung process has none open when its tasks are redelivered.
    const pollMs = Math.min(Math.floor(this.#ackWaitMs / 2), MAX_POLL_MS);
    return new Puller(runtime, prefix, this.#host.slots, pollMs, {
      take: (delivered) => this.#take(delivered),
      joins: (delivered) => this.runs.get(taskId(delivered))?.ownership.join(delivered) ?? false,
      refuse: (delivered) => giveBack(this.services, delivered),
      lost: () => this.#reopen(),
      unanswered: () => this.peers.disturbed(),
      refused: (part, error) => {
        // At its subscription limit, the broker does not say which subscription it refused, so any lane may be affected.
        const lane = error.code === "LIMIT_EXCEEDED" ? {} : { part };
        runtime.link.refusals.obstacles.note({ stops: "tasks", agent: this.agent, ...lane }, error);
      },
      paused: () => runtime.quarantine.closed,
      mayPollLong: () => this.runs.size === 0 && this.lanes.mayPollLong(),
      room: () => this.#turns.room,
      unacknowledged: () => this.#acks.held,
      acknowledge: () => this.#acks.flush(),
    });
  }

  /** True if the agent has a durable capability, and so needs a task worker. */
  static needed({ contract }: Pick<TaskHost, "contract">): boolean {
    return Object.values(contract.capabilities).some(({ durable }) => durable !== undefined);
  }

  /** Starts fetching tasks. On failure, shuts the worker down completely. */
  async open(): Promise<void> {
    try {
      await this.#open();
    } catch (error) {
      await this.drain();
      throw error;
    }
  }

  async #open(): Promise<void> {
    const { store, runtime } = this.services;
    this.#beats = setInterval(() => this.#beat(), this.#ackWaitMs / 3);
    await store.open();
    await assertCanWork(this.services, this.agent, this.#durable.keys());
    this.requestedCancels.open();
    await this.lanes.open();
    await this.refresh();
    this.#stopRefreshing = onRefresh(runtime.link, () => {
      void this.lanes.refresh("poll").catch(() => undefined);
      this.peers.forgetDrained();
      for (const { id, room, ownership, address, delivered } of this.runs.values()) {
        if (!room?.isStuck) continue;
        const hosts = runtime.directory.candidates(this.agent, address.capability).length;
        if (hosts > 1 && delivered.deliveries < hosts * OFFERS_PER_HOST)
          ownership.handBack(new MeshError("OVERLOADED", "Another host may have room."), "stopped");
        else room.refuseIfDeadlocked(id);
      }
    });
    this.flow.sweep.soon();
    this.tenants.start();
    const turned = runtime.canaries.follow(this.#host.info);
    this.#unwatch = runtime.directory.watch(({ type, instance: { agent, instance } }) => {
      if (agent !== this.agent) return;
      if (type === "left") {
        this.peers.left(instance);
        this.flow.sweep.soon();
      }
      if (turned() || type === "left" || (type === "joined" && this.lanes.rescues(instance))) {
        this.#membershipChanged.ask();
      }
    });
  }

  #beat(): void {
    this.peers.beat();
    for (const run of this.runs.values()) run.ownership.beat();
  }

  refresh(): Promise<void> {
    return this.lanes.refresh();
  }

  /** The number of finished tasks whose result the broker refuses to store. */
  get unrecorded(): number {
    let count = 0;
    for (const { unrecorded } of this.runs.values()) if (unrecorded) count++;
    return count;
  }

  /** The broker's error if every usable slot is blocked by a result that the broker refuses to store. Otherwise undefined. */
  get stalled(): MeshError | undefined {
    if (this.#puller.hasCapacity) return undefined;
    let reason: MeshError | undefined;
    for (const { unrecorded, slot } of this.runs.values()) {
      if (slot.vacated) continue;
      if (unrecorded === undefined) return undefined;
      reason = unrecorded;
    }
    return reason;
  }

  served(capability: string): ReturnType<RunOwner["served"]> {
    return this.#durable.get(capability);
  }

  get report(): InstanceReport["taskResults"] {
    return taskReport((name) => this.metrics(name), this.#durable.keys());
  }

  metrics(capability: string): TaskMetrics {
    return this.#metrics.getOrInsertComputed(capability, () =>
      this.services.runtime.metrics.tasksOf(this.agent, capability),
    );
  }

  moved(task: string): Promise<unknown> | undefined {
    return this.slots.lending.moved(task);
  }

  executed({ address: { capability }, startedMs }: TaskRun, error: MeshError | undefined): void {
    this.#host.faults.note(capability, error, startedMs);
    if (error !== undefined) this.pullBreaker.consider();
  }

  async runsElsewhere(task: string): Promise<boolean> {
    return (await this.peers.executing(task, false, () => true)).length > 0;
  }

  acknowledge(run: TaskRun, task: TaskFate): void {
    const { address, delivered } = run;
    // Free the task's slot in its flow key's limit first, because the ack may make the broker deliver a task that needs the slot.
    const leaving = this.flow.leave(run);
    const durability = this.#durable.get(address.capability)?.durability;
    // An unacknowledged task still counts against the limits, so ack at once if another task may be waiting for the capacity.
    const full = this.#puller.used >= this.#host.slots;
    const isEvent = Boolean(delivered.header(EVENT));
    const send = (): void => {
      if (leaving) void leaving.then(() => this.#acks.send(delivered));
      else if (full || durability?.tenantConcurrency !== Infinity) this.#acks.send(delivered);
      else if (isEvent && task === "succeeded") this.#acks.afterPurge(delivered, durability);
      else this.#acks.acknowledge(delivered);
    };
    // No work submits the task of an event, so it is nobody's child.
    if (task !== "requeued" && !isEvent) this.#copier.beforeAck(address.id, send);
    else send();
  }

  ended(run: TaskRun): void {
    if (this.runs.get(run.id) === run) this.runs.delete(run.id);
    this.#host.held?.released(run.delivered.ack);
    run.slot.end();
    if (this.runs.size === 0) this.#idle?.();
  }

  /** Call after a reconnect, because the broker may have forgotten its last deliveries. */
  reconnected(): void {
    this.peers.reconnected();
    this.history.interrupted();
    for (const { ownership } of this.runs.values()) ownership.reportTwin().catch(() => undefined);
  }

  /** After a reconnect, recreates any streams and lanes that the broker has lost, and resumes fetching. */
  async restart(): Promise<void> {
    this.peers.disturbed();
    this.requestedCancels.disturbed();
    this.#beat();
    await this.services.store.open();
    await this.lanes.open();
    await this.refresh();
    this.#puller.restart();
  }

  /** Stops fetching, waits for running tasks and then for their running effects, and returns unfinished tasks to the queue. */
  async drain(): Promise<void> {
    this.pullBreaker.close();
    this.tenants.close();
    this.slots.lending.close();
    const waking = this.slots.surplus.close();
    await this.#puller.stop();
    const stoppedMs = nowMs();
    const reason = canceledError("The instance is shutting down.");
    for (const { ownership, room } of this.runs.values())
      if (room?.pending) ownership.handBack(reason, "stopped");
    const stopWatching = handBackWaiting(this.runs, reason);
    const [{ drainLimits }, idle] = [this.#host, this.#whenIdle()];
    const drained = this.executor.drain(reason, drainLimits, idle);
    await settledWithin(idle, drainLimits.workMs);
    for (const { isOutsideHandler, ownership } of this.runs.values())
      if (isOutsideHandler && !ownership.gate.underway) ownership.handBack(reason, "drain_timeout");
    await drained;
    stopWatching();
    const finish = async (): Promise<void> => {
      for (const run of this.runs.values()) run.ownership.handBack(reason, "drain_timeout");
      await settledWithin(this.#whenIdle(), HAND_BACK_MS);
      await settledWithin(this.flow.close(), HAND_BACK_MS);
      await waking;
      await this.#copier.settled();
      await settledWithin(this.#acks.close(), HAND_BACK_MS);
      this.requestedCancels.close();
      clearInterval(this.#beats);
      this.#stopRefreshing?.();
      this.#membershipChanged.cancel();
      this.#unwatch?.();
      this.#announcer.close();
      if (this.runs.size === 0 && this.services.runtime.link.connected)
        await this.#host.drained(nowMs() - stoppedMs);
    };
    await this.services.runtime.heldKeys.afterRelease(this.executor.held, finish);
  }

  /** Recreates the task queues' consumers after one has disappeared, because a process deleted it or the broker lost it. */
  #reopen(): void {
    const { store, runtime } = this.services;
    if (!runtime.link.connected) return;
    this.peers.disturbed();
    this.history.interrupted();
    store.forget();
    void store
      .open()
      .then(() => this.lanes.open())
      .then(() => this.refresh())
      .catch((error: unknown) => runtime.log.warn({ err: error }, "tasks cannot be fetched"));
  }

  /** Stops fetching halted capabilities, and returns their tasks whose handler is not running. Fetches resumed capabilities again. */
  obeyHalts(): void {
    const { halts } = this.services.runtime;
    for (const { isOutsideHandler, name, room, ownership } of this.runs.values()) {
      const isHeld = room?.pending && halts.holdsTasks(this.agent, name);
      if (isHeld || (isOutsideHandler && halts.stop(this.agent, name)))
        ownership.handBack(new MeshError("HALTED", "The task may not begin now."), "halted");
    }
    void this.refresh().catch(() => undefined);
  }

  #take(delivered: Delivery): void {
    if (this.runs.has(taskId(delivered))) {
      // The next attempt has arrived before the previous attempt saw the broker's ack for it. Redeliver it later.
      void giveBack(this.services, delivered, undefined, NAK_LATER);
      this.#puller.release();
      return;
    }
    const run = new TaskRun(this, delivered);
    const { halts } = this.services.runtime;
    if (halts.holdsTasks(this.agent, run.address.capability) || this.lanes.hasLeft(run)) {
      void giveBack(this.services, delivered).then(() => this.#puller.release());
      return;
    }
    if (this.slots.isFull(run.address.capability) && this.moved(run.id) === undefined) {
      // Delay the redelivery on the instance's own lane, which is never paused and would redeliver at once.
      const answer = run.address.tenant.startsWith(OWN_LANE) ? NAK_LATER : undefined;
      void giveBack(this.services, delivered, undefined, answer).then(() => this.#puller.release());
      return;
    }
    this.runs.set(run.id, run);
    this.#host.held?.taken(delivered.ack);
    this.slots.enter(run.slot);
    this.#turns.start(() => void run.start());
    this.#announcer.add(run);
  }

  /** Resolves when no task is running. */
  async #whenIdle(): Promise<void> {
    if (this.runs.size > 0) await new Promise<void>((idle) => (this.#idle = idle));
  }
}
