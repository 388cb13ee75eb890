import {
  BoundedSet,
  DEFAULT_TENANT,
  PRIORITIES,
  assistantOfJobs,
  retrying,
  type Priority,
  type ResolvedDurability,
} from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import { isConsumerLimit, isNoStream } from "../../../transport/jetstream/error.ts";
import type { Puller } from "../../../transport/pulling/puller.ts";
import {
  POOL_DEPTH,
  isLargeLane,
  isOfTenant,
  isPool,
  isTransient,
  laneName,
  laneOf,
  largeLane,
  poolAt,
  priorityOf,
  type TaskLane,
} from "../../../transport/tasks/task-lane.ts";
import type { InstanceInfo } from "../../../runtime/directory.ts";
import type { Pulling } from "./pull-breaker.ts";
import { OWN_LANE } from "../placement.ts";
import type { TaskServices } from "../services.ts";
import type { LaneHistory } from "../ownership/lane-history.ts";
import type { HeldRun } from "../ownership/held-run.ts";
import { MovedTasks } from "../tenants/moved-tasks.ts";
import { MAX_CONTESTED, RETIRING_MS, makeRoom, type Retiring } from "../tenants/retirement.ts";

/** The capabilities that take tasks, by name. */
type Durables = ReadonlyMap<string, { readonly durability: ResolvedDurability }>;

const MAX_OPEN_TRIES = 20;
const OPEN_PAUSE_MS = 250;
const CLEAR_AFTER_MS = 600_000; // a submitter knows within seconds that an instance is gone

/** The task queues (lanes) that one worker pulls from. */
export class Lanes implements Pulling {
  /** The tasks that may run elsewhere even at their first delivery, because a deleted consumer may have delivered them too. */
  readonly contested = new BoundedSet<string>(MAX_CONTESTED);
  /** True if the agent had a pool or a tenant's lane at the last refresh. */
  hasTransient = false;
  readonly #services: TaskServices;
  readonly #info: InstanceInfo;
  readonly #durable: Durables;
  readonly #puller: Puller;
  readonly #history: LaneHistory;
  readonly #lanes = new Map<string, TaskLane>();
  readonly #goneSince = new Map<string, number>();
  /** The consumers that this worker leaves to other hosts, because their tasks keep failing here. */
  readonly #avoided = new Set<string>();
  /** The capabilities that have too many waiting tasks on this worker. */
  readonly #crowded = new Set<string>();
  /** The deletions that are under way, by id, and until when this worker keeps away from their consumers. Several may share a consumer. */
  readonly #retiring = new Map<string, { consumers: readonly string[]; untilMs: number }>();
  readonly #movedTasks = new Map<string, MovedTasks>();
  #listed = new Set<string>();
  #makingRoom: Promise<boolean> | undefined;

  constructor(
    services: TaskServices,
    info: InstanceInfo,
    durable: Durables,
    puller: Puller,
    history: LaneHistory,
  ) {
    this.#history = history;
    this.#services = services;
    this.#info = info;
    this.#durable = durable;
    this.#puller = puller;
  }

  lanes(): Iterable<TaskLane> {
    return this.#lanes.values();
  }

  /** True if the consumer existed at the last refresh. */
  exists(consumer: string): boolean {
    return this.#listed.has(consumer);
  }

  /**
   * True if idle lanes may have long polls. Each hung host with an open poll costs a task one
   * `ackWait` and one delivery. Of two hosts, the one that is left still has it after one `ackWait`.
   */
  mayPollLong(): boolean {
    const hosts = this.#services.runtime.directory.countOf(this.#info.agent);
    if (hosts > 2) return false;
    return [...this.#durable.values()].every(({ durability }) => durability.deliveries > hosts);
  }

  /** Stops pulling from consumers that a host is about to delete, or pulls again from those that it has kept. */
  retiring(id: string, { consumers, done, task }: Retiring): void {
    const own = consumers.filter((consumer) => laneOf(consumer)?.agent === this.#info.agent);
    if (own.length === 0) return;
    if (task !== undefined) this.contested.add(task);
    else if (done) {
      this.#retiring.delete(id);
      void this.refresh().catch(() => undefined);
    } else {
      this.#retiring.set(id, { consumers: own, untilMs: nowMs() + RETIRING_MS });
      for (const consumer of own) this.#drop(consumer);
    }
  }

  /** True if a task comes from a tenant's lane or a pool that this worker has left. Its consumer may be deleted, so it must not start. */
  hasLeft({ address, delivered }: HeldRun): boolean {
    if (!isOfTenant(address.tenant)) return false;
    const tenant = poolAt(delivered.subject) ?? address.tenant;
    return !this.#lanes.has(laneName({ ...address, tenant } as TaskLane));
  }

  /** Returns the check for a task that comes from a tenant's lane and may have moved to a pool. */
  movedTasks({ address, delivered }: HeldRun): MovedTasks | undefined {
    if (!isOfTenant(address.tenant) || poolAt(delivered.subject)) return undefined;
    const moved = this.#movedTasks.get(laneName(address as TaskLane));
    return moved?.mayInclude(delivered) ? moved : undefined;
  }

  #drop(consumer: string): void {
    this.#puller.remove(consumer);
    this.#lanes.delete(consumer);
    this.#avoided.delete(consumer);
    this.#movedTasks.delete(consumer);
  }

  rest(lane: TaskLane, resting: boolean): void {
    if (resting) this.#avoided.add(laneName(lane));
    else this.#avoided.delete(laneName(lane));
    this.#restIfDue(lane);
  }

  takeOne(lane: TaskLane): void {
    if (!this.#crowded.has(lane.capability)) this.#puller.takeOne(laneName(lane));
  }

  /** Pauses or resumes fetching a capability's tasks. This instance's own queue from {@link ownLane} is never paused. */
  crowd(capability: string, crowded: boolean): void {
    if (crowded) this.#crowded.add(capability);
    else this.#crowded.delete(capability);
    for (const lane of this.#lanes.values()) {
      if (lane.capability === capability) this.#restIfDue(lane);
    }
  }

  /** Returns the high-priority queue that only this instance pulls from and never pauses. It receives the children of waiting tasks. */
  async ownLane({ capability, priority: from }: TaskLane): Promise<TaskLane> {
    const { agent, instance } = this.#info;
    const priority = isLargeLane(from) ? largeLane("high") : "high";
    const lane: TaskLane = { agent, capability, priority, tenant: OWN_LANE + instance };
    if (!this.#lanes.has(laneName(lane))) {
      await this.#settle(isLargeLane(from) ? [{ ...lane, tenant: DEFAULT_TENANT }, lane] : [lane]);
      await this.refresh();
    }
    return lane;
  }

  #restIfDue(lane: TaskLane): void {
    // The waiting tasks need these lanes to end: they have their children, or the jobs below them.
    const hasChildren =
      priorityOf(lane.priority) === "high" &&
      (lane.tenant === OWN_LANE + this.#info.instance || assistantOfJobs(lane.agent) !== undefined);
    const crowded = !hasChildren && this.#crowded.has(lane.capability);
    this.#puller.rest(laneName(lane), crowded || this.#avoided.has(laneName(lane)));
  }

  /** Discovers the task queues that other processes have created: for tenants, large values, this instance and lost instances. */
  async refresh(how: "read" | "poll" = "read"): Promise<void> {
    const { store } = this.#services;
    if (store.isolated) await store.grantLanes(this.#info.agent, (lane) => this.#grant(lane));
    const operation = { agent: this.#info.agent, what: "fetch tasks" };
    const all = await this.#services.runtime.stalls.attempt(operation, store.listing[how]());
    const listed = all.get(operation.agent) ?? [];
    for (const [id, { untilMs }] of this.#retiring)
      if (untilMs < nowMs()) this.#retiring.delete(id);
    const retiring = new Set([...this.#retiring.values()].flatMap(({ consumers }) => consumers));
    const lanes = listed.filter((lane) => this.#concerned(lane));
    const unsettled: TaskLane[] = [];
    for (const lane of lanes) {
      const consumer = laneName(lane);
      if (this.#lanes.has(consumer) || retiring.has(consumer)) continue;
      this.#lanes.set(consumer, lane);
      this.#history.watch(consumer);
      if (isOfTenant(lane.tenant)) this.#movedTasks.set(consumer, new MovedTasks(this.#services));
      const filter = store.filter(lane);
      this.#puller.add({
        stream: store.tasks,
        consumer,
        filter,
        weight: PRIORITIES[priorityOf(lane.priority)],
        queues: isPool(lane.tenant) ? POOL_DEPTH : 1,
        isHeld: () => this.#history.isHeld(consumer),
        isUnlimited: this.#durable.get(lane.capability)!.durability.tenantConcurrency === Infinity,
      });
      if (this.#crowded.has(lane.capability)) this.#restIfDue(lane);
      if (lane.tenant !== DEFAULT_TENANT || isLargeLane(lane.priority)) unsettled.push(lane);
    }
    const names = new Set(listed.map(laneName));
    this.#listed = names;
    this.hasTransient = listed.some(isTransient);
    for (const [consumer, lane] of this.#lanes) {
      const lost = !names.has(consumer) && !isTransient(lane) && this.#concerned(lane, true);
      if (lost) unsettled.push(lane);
      else if (!names.has(consumer) || !this.#concerned(lane)) {
        this.#drop(consumer); // the task queue was deleted, or the lost instance that owns it has returned
      }
    }
    void this.#settle(unsettled).catch(() => undefined); // retried when a worker next finds the consumer missing
    await this.#clearAway(lanes);
  }

  /** Creates a task queue that a submitter has requested. Returns false if this worker lacks the capability or the creation fails. */
  async #grant(lane: TaskLane): Promise<boolean> {
    if (!this.#durable.has(lane.capability)) return false;
    if (isOfTenant(lane.tenant)) return true; // `Tenants` finds the tasks, and decides whether they get a lane
    try {
      await this.settle(lane);
      return true;
    } catch (err) {
      this.#services.runtime.log.warn({ err, ...lane }, "tasks wait: their lane cannot be made");
      return false;
    }
  }

  /** True if this worker is pulling tasks from the queue of an instance that was presumed lost. */
  rescues(instance: string): boolean {
    return [...this.#lanes.values()].some(({ tenant }) => tenant === OWN_LANE + instance);
  }

  /** Updates the queues' consumers one at a time, because there may be hundreds. Skips a transient one that was deleted meanwhile. */
  async #settle(lanes: readonly TaskLane[]): Promise<void> {
    for (const lane of lanes) {
      if (!isTransient(lane) || this.#lanes.has(laneName(lane))) await this.settle(lane);
    }
  }

  /** Creates a lane's consumer, or applies this contract's settings to it. At the broker's limit, tenants' lanes give way to others. */
  async settle(lane: TaskLane): Promise<void> {
    const services = this.#services;
    const { durability } = this.#durable.get(lane.capability)!;
    if (isOfTenant(lane.tenant)) return services.store.settleLane(lane, durability);
    // A search for room that finds nothing is followed by a last try, because another host may just have deleted the lanes.
    for (let isLast = false; ;) {
      try {
        return await services.store.settleLane(lane, {
          ...durability,
          tenantConcurrency: Infinity,
        });
      } catch (error) {
        if (isLast || !isConsumerLimit(error)) throw error;
        this.#makingRoom ??= makeRoom(services, lane.agent).finally(
          () => (this.#makingRoom = undefined),
        );
        isLast = !(await this.#makingRoom);
      }
    }
  }

  /** Whether this worker should pull from a task queue. @param lasting excludes other instances' own queues, which end with them */
  #concerned({ capability, tenant }: TaskLane, lasting = false): boolean {
    if (!this.#durable.has(capability)) return false;
    if (this.#services.runtime.halts.holdsTasks(this.#info.agent, capability)) return false;
    if (tenant === OWN_LANE + this.#info.instance) return true;
    const { canaries, directory } = this.#services.runtime;
    const placed = tenant.startsWith(OWN_LANE);
    if (placed && (lasting || directory.get(tenant.slice(OWN_LANE.length)))) return false;
    return canaries.pulls(this.#info, capability, placed ? DEFAULT_TENANT : tenant);
  }

  /** Deletes the empty task queues of instances that have been gone for ten minutes. By then no submitter assigns tasks to them. */
  async #clearAway(lanes: readonly TaskLane[]): Promise<void> {
    const now = nowMs();
    const gone = new Set(lanes.map(({ tenant }) => tenant));
    for (const tenant of this.#goneSince.keys()) {
      if (!gone.has(tenant)) this.#goneSince.delete(tenant);
    }
    for (const lane of lanes) {
      if (!lane.tenant.startsWith(OWN_LANE) || lane.tenant === OWN_LANE + this.#info.instance)
        continue;
      const since = this.#goneSince.get(lane.tenant) ?? now;
      this.#goneSince.set(lane.tenant, since);
      if (now - since < CLEAR_AFTER_MS) continue;
      const consumer = laneName(lane);
      // Deletions are rare, so they can run one at a time.
      const load = await this.#services.store.laneLoad(consumer);
      if (load && load.waiting + load.working > 0) continue;
      await this.#services.store.removeLane(consumer);
      this.#drop(consumer);
    }
  }

  /** Creates the shared task queues of every capability, one per priority. */
  async open(): Promise<void> {
    // In a cluster, not every broker knows yet of a stream that another process is just creating.
    await retrying(() => this.#makeAll(), {
      when: isNoStream,
      attempts: MAX_OPEN_TRIES,
      pause: OPEN_PAUSE_MS,
    });
  }

  async #makeAll(): Promise<void> {
    const { agent } = this.#info;
    const tenant = DEFAULT_TENANT;
    for (const capability of this.#durable.keys()) {
      const lanes = Object.keys(PRIORITIES).map((priority) =>
        this.#settle([{ agent, capability, priority: priority as Priority, tenant }]),
      );
      // Create one capability's three queues, one per priority, at a time.
      await Promise.all(lanes);
    }
  }
}
