import { mapConcurrently, type ResolvedDurability } from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import { sendTaskControl } from "../../../runtime/control/control-message.ts";
import { newId } from "../../../runtime/runtime.ts";
import { logBackgroundFailure } from "../../../runtime/retry-until-decided.ts";
import { ticker } from "../../../transport/connection/ticker.ts";
import { getMessage } from "../../../transport/jetstream/broker-api.ts";
import { sharedInfo } from "../../../transport/jetstream/shared-info.ts";
import {
  CANARY_POOL,
  LANE_PRIORITIES,
  POOL,
  isOfTenant,
  isTransient,
  laneName,
  laneOf,
  type TaskLane,
} from "../../../transport/tasks/task-lane.ts";
import { runsPlexus } from "../../../runtime/directory.ts";
import type { TaskServices } from "../services.ts";
import { mayRetire, retire } from "./retirement.ts";
import { MAX_LANES, Rotation } from "./rotation.ts";
import { scanQueues } from "./scan.ts";

/** The parts of the worker that `Tenants` uses. */
interface Worker {
  readonly services: TaskServices;
  readonly agent: string;
  readonly instance: string;
  served(capability: string): { readonly durability: ResolvedDurability } | undefined;
}

/** The consumers of the worker's agent. */
interface Consumers {
  readonly hasTransient: boolean;
  exists(consumer: string): boolean;
  settle(lane: TaskLane): Promise<void>;
}

const TICK_MS = 250;
const onTick = ticker(TICK_MS);
/** The pause between two scans: for an agent that has had no tenant yet, and for each subject that the last scan has read. */
const SCAN_MS = { withoutTenants: 5_000, perSubject: 0.1 };
const FEW = 1_000; // in a stream with no more subjects, one request for all of them is cheapest
/** The priority tokens of due tasks. Those of pools are among them, because a task may reach a pool just as its consumer is deleted. */
const DUE_TOKENS = ["", POOL, CANARY_POOL].flatMap((pool) =>
  LANE_PRIORITIES.map((one) => pool + one),
);
const IDLE_MS = 4_000;
const AT_ONCE = 16;

/**
 * Keeps the number of tenants' consumers bounded. A tenant's queue is its subject in the stream, with or without a consumer. For each
 * capability, the host with the lowest id finds the queues without one, has a {@link Rotation} serve them, and deletes idle consumers.
 * Two hosts may do so for a moment, which is safe because each move is a conditional write.
 */
export class Tenants {
  readonly #worker: Worker;
  readonly #capabilities: readonly string[];
  readonly #consumers: Consumers;
  readonly #rotations = new Map<string, Rotation>();
  /** The lanes that were empty at the last look, with the sequence of the last task that each had delivered. */
  #empty = new Map<string, number>();
  /** The state of the stream at the last scan that found nothing to do. */
  #scanned: string | undefined;
  #hasTenants = false;
  /** When each of the periodic jobs has last ended, plus any pause that it has asked for. Infinity while it runs. */
  readonly #endedMs = { scan: -Infinity, retire: -Infinity };
  #stopTicks: (() => void) | undefined;
  #closed = false;

  constructor(worker: Worker, capabilities: readonly string[], consumers: Consumers) {
    this.#worker = worker;
    this.#capabilities = capabilities;
    this.#consumers = consumers;
  }

  start(): void {
    if (this.#closed) return;
    this.#stopTicks = onTick(this.#worker.services.runtime.link, () => this.#tick());
    this.#tick();
  }

  close(): void {
    this.#closed = true;
    this.#stopTicks?.();
  }

  /** Takes a submitter's news that these queues have tasks. */
  announced(consumers: readonly string[]): void {
    for (const consumer of consumers) {
      const lane = laneOf(consumer);
      if (lane?.agent !== this.#worker.agent || !/^[^\s.*>]+$/.test(lane.tenant)) continue;
      this.#hasTenants = true;
      if (isOfTenant(lane.tenant) && !this.#consumers.exists(consumer)) this.#serve(lane);
    }
  }

  #leads(capability: string): boolean {
    const { services, agent, instance } = this.#worker;
    if (this.#closed || services.closed || !this.#worker.served(capability)) return false;
    const first = services.runtime.directory.candidates(agent, capability).find(runsPlexus);
    return first === undefined || instance <= first.id;
  }

  #serve(lane: TaskLane): void {
    if (!this.#leads(lane.capability)) return;
    const { services } = this.#worker;
    const pool = { ...lane, tenant: services.runtime.canaries.poolOf(lane.agent, lane.tenant) };
    const name = laneName(pool);
    const running = this.#rotations.get(name);
    this.#scanned = undefined;
    if (running) return running.add(lane.tenant);
    const rotation = new Rotation(
      {
        services,
        tenantConcurrency: this.#worker.served(lane.capability)!.durability.tenantConcurrency,
        leads: () => this.#leads(lane.capability),
        settle: (one) => this.#consumers.settle(one),
        failed: (error) => this.#failed(error),
        ended: () => void this.#rotations.delete(name),
      },
      pool,
    );
    this.#rotations.set(name, rotation);
    rotation.add(lane.tenant);
    void rotation.run();
  }

  #tick(): void {
    if (!this.#worker.services.runtime.link.connected) return;
    const led = this.#capabilities.filter((capability) => this.#leads(capability));
    if (led.length === 0) return;
    const { hasTransient } = this.#consumers;
    this.#hasTenants ||= hasTransient;
    void this.#every("scan", this.#hasTenants ? 0 : SCAN_MS.withoutTenants, () => this.#scan(led));
    if (hasTransient) void this.#every("retire", IDLE_MS, () => this.#retire().then(() => 0));
  }

  /** Runs a periodic job if it is due. @param work resolves with a further pause, in ms */
  async #every(
    job: "scan" | "retire",
    pauseMs: number,
    work: () => Promise<number>,
  ): Promise<void> {
    if (nowMs() < this.#endedMs[job] + pauseMs) return;
    this.#endedMs[job] = Infinity;
    let furtherMs = 0;
    try {
      furtherMs = await work();
    } catch (error) {
      this.#failed(error);
    }
    this.#endedMs[job] = nowMs() + furtherMs;
  }

  /** Finds the tasks that nobody has announced: those that have become due, or are older than this host. */
  async #scan(led: readonly string[]): Promise<number> {
    const { services, agent } = this.#worker;
    const { state } = await sharedInfo(services.js, services.store.tasks);
    const now = [state.last_seq, state.messages, state.consumer_count, ...led].join();
    if (now === this.#scanned) return TICK_MS;
    this.#scanned = now;
    // Each listener adds the subject of its position, which no scan reads, and has consumers.
    const areFew = (state.num_subjects ?? 0) <= FEW + state.consumer_count;
    if (!areFew && !(await this.#hasTasks())) return TICK_MS;
    const scan = await scanQueues(services, agent, areFew ? ["*"] : DUE_TOKENS);
    const lanes = scan.queues.size > 0 ? await services.store.lanes(agent) : [];
    this.#hasTenants ||= scan.hasTenants;
    for (const lane of lanes) scan.queues.delete(laneName(lane));
    for (const { lane } of scan.queues.values()) {
      if (isOfTenant(lane.tenant)) this.#serve(lane);
      else if (led.includes(lane.capability)) {
        await this.#consumers.settle(lane);
        sendTaskControl(services.runtime, "lane", newId(), agent);
      }
    }
    // A host that has lost the lead during the scan has skipped queues, and may get the lead back before the stream changes.
    if (!led.every((capability) => this.#leads(capability))) this.#scanned = undefined;
    return scan.read * SCAN_MS.perSubject;
  }

  async #hasTasks(): Promise<boolean> {
    const { js, store, runtime } = this.#worker.services;
    const all = runtime.subjects.task(this.#worker.agent, "*", "*", "*", "*");
    return (await getMessage(js, store.tasks, { seq: 1, next_by_subj: all })) !== undefined;
  }

  /** Deletes the lanes and pools that have had no task since the last look, or all empty ones if there are too many. */
  async #retire(): Promise<void> {
    const { services, agent } = this.#worker;
    const all = (await services.store.lanes()).filter(isTransient);
    const own = all.filter(
      (lane) => lane.agent === agent && this.#leads(lane.capability) && mayRetire(services, lane),
    );
    const before = this.#empty;
    const idle: TaskLane[] = [];
    this.#empty = new Map();
    await mapConcurrently(own, AT_ONCE, async (lane) => {
      const name = laneName(lane);
      const load = await services.store.laneLoad(name);
      if (load === undefined || load.waiting + load.working > 0) return;
      this.#empty.set(name, load.delivered);
      if (before.get(name) !== load.delivered && all.length <= MAX_LANES.busy) return;
      if (!this.#rotations.has(name)) idle.push(lane);
    });
    if (idle.length === 0 || this.#closed) return;
    await retire(services, idle);
    this.#scanned = undefined;
  }

  #failed(err: unknown): void {
    const { services, agent } = this.#worker;
    this.#scanned = undefined;
    if (!this.#closed)
      logBackgroundFailure(services.runtime.log, { err, agent }, "tasks of tenants wait");
  }
}
