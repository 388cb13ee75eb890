import { DEFAULT_TENANT, type ResolvedDurability } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { Throttle } from "../../base/throttle.ts";
import { isConsumerLimit } from "../../transport/jetstream/error.ts";
import { runsPlexus } from "../../runtime/directory.ts";
import {
  addressOf,
  isLargeLane,
  isOfTenant,
  laneName,
  type TaskLane,
} from "../../transport/tasks/task-lane.ts";
import { sendTaskControl } from "../../runtime/control/control-message.ts";
import { newId } from "../../runtime/runtime.ts";
import { OWN_LANE } from "./placement.ts";
import type { TaskServices } from "./services.ts";

const ANNOUNCE_GAP_MS = 10;
const MAX_ANNOUNCED = 100; // names in one message
const REMEMBER_MS = 5_000;
const MAX_UNHOSTED = 300; // the stream's consumers, beyond which an agent without hosts gets no lanes for tenants

/** Tells an agent's hosts that a task is stored, if it is a tenant's. Without the news they find it at their next scan. */
export function announceQueued(services: TaskServices, subject: string): void {
  const lane = addressOf(subject) as TaskLane;
  if (isOfTenant(lane.tenant)) TenantLanes.of(services).announce(lane);
}

/** Creates a task queue (lane) for a tenant, an instance or large values, if it is missing, and notifies the agent's hosts of it. */
export async function openLane(
  services: TaskServices,
  lane: TaskLane,
  durability: ResolvedDurability,
): Promise<void> {
  if (isOfTenant(lane.tenant)) return TenantLanes.of(services).open(lane, durability);
  // A task in an instance's own queue may later move to the shared queue for large values, so create that queue too.
  if (isLargeLane(lane.priority) && lane.tenant.startsWith(OWN_LANE))
    await openLane(services, { ...lane, tenant: DEFAULT_TENANT }, durability);
  const common = lane.tenant === DEFAULT_TENANT && { ...durability, tenantConcurrency: Infinity };
  await create(services, lane, common || durability);
}

async function create(
  { runtime, store }: TaskServices,
  lane: TaskLane,
  durability: ResolvedDurability,
): Promise<void> {
  if (!(await store.openLane(lane, durability))) return;
  sendTaskControl(runtime, "lane", newId(), lane.agent);
}

/** A submitter's part in the lanes of tenants. It remembers a tenant only for seconds. */
class TenantLanes {
  static readonly #all = new WeakMap<TaskServices, TenantLanes>();
  readonly #services: TaskServices;
  readonly #opened = new Set<string>();
  readonly #queued = new Set<string>();
  readonly #announcing = new Throttle(
    () => this.#send(),
    () => ANNOUNCE_GAP_MS,
  );
  #counted: { readonly consumers: Promise<number>; readonly atMs: number } | undefined;

  static of(services: TaskServices): TenantLanes {
    if (!this.#all.has(services)) this.#all.set(services, new TenantLanes(services));
    return this.#all.get(services)!;
  }

  constructor(services: TaskServices) {
    this.#services = services;
  }

  /** Creates a tenant's lane only for hosts without Plexus. While no host runs, the next one may be such a host. */
  async open(lane: TaskLane, durability: ResolvedDurability): Promise<void> {
    const { runtime, store } = this.#services;
    const hosts = runtime.directory.candidates(lane.agent, lane.capability);
    if (hosts.length > 0 && hosts.every(runsPlexus)) return;
    if (hosts.length === 0 && (await this.#consumers()) + this.#opened.size >= MAX_UNHOSTED) return;
    const name = laneName(lane);
    if (!this.#opened.has(name)) {
      this.#opened.add(name);
      setTimeout(() => {
        this.#opened.delete(name);
        this.#counted = undefined;
        store.forgetLane(name);
      }, REMEMBER_MS).unref();
    }
    try {
      await create(this.#services, lane, durability);
    } catch (error) {
      if (!isConsumerLimit(error) || (hosts.length > 0 && !hosts.some(runsPlexus))) throw error;
    }
  }

  announce(lane: TaskLane): void {
    if (this.#queued.add(laneName(lane)).size === MAX_ANNOUNCED) this.#send();
    else this.#announcing.ask();
  }

  #send(): void {
    const { runtime, closed } = this.#services;
    if (this.#queued.size > 0 && !closed && runtime.link.connected)
      sendTaskControl(runtime, "queued", newId(), [...this.#queued]);
    this.#queued.clear();
  }

  /** The stream's number of consumers. A submitter may lack the permission to list them. */
  #consumers(): Promise<number> {
    if (this.#counted && nowMs() < this.#counted.atMs + REMEMBER_MS) return this.#counted.consumers;
    const { js, store } = this.#services;
    const consumers = js.info(store.tasks).then(({ state }) => state.consumer_count);
    consumers.catch(() => (this.#counted = undefined));
    this.#counted = { consumers, atMs: nowMs() };
    return consumers;
  }
}
