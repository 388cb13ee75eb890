import { isMeshError, mapConcurrently, sleep } from "@plexus/core";
import { sendTaskControl } from "../../../runtime/control/control-message.ts";
import { newId } from "../../../runtime/runtime.ts";
import { isConsumerLimit } from "../../../transport/jetstream/error.ts";
import {
  POOL_DEPTH,
  isOfTenant,
  laneName,
  type TaskLane,
} from "../../../transport/tasks/task-lane.ts";
import type { TaskServices } from "../services.ts";
import { countPooled, moveToPool } from "./pool.ts";
import { allPool } from "./retirement.ts";

/** The parts of a worker that its rotation uses. */
interface RotationOwner {
  readonly services: TaskServices;
  readonly tenantConcurrency: number;
  /** False once another host has taken over, or this one drains. */
  leads(): boolean;
  settle(lane: TaskLane): Promise<void>;
  /** Called when tenants have left the rotation although they may have tasks. */
  failed(error: unknown): void;
  ended(): void;
}

/** A tenant, and the number of its tasks that were moved since its queue was last empty. */
type Turn = [tenant: string, moved: number];

/** How many lanes the tenants of a stream get. The second hundred is for tenants with a backlog, which gain most from a lane. */
export const MAX_LANES = { any: 100, busy: 200 };
const BUSY_FROM = 8;
const MAX_NEW = 8; // lanes in one round, because the rotations of other capabilities count the same room
const MIN_DEPTH = 4;
const AT_ONCE = 32;
const PAUSE_MS = { first: 4, most: 200 };

/**
 * Serves the tenants that have tasks and no lane, in turn. A tenant gets a lane if there is room, and otherwise its oldest task moves to
 * the pool. The pool holds about one waiting task for each tenant, so no backlog gets ahead of another tenant's task.
 */
export class Rotation {
  readonly #owner: RotationOwner;
  readonly #pool: TaskLane;
  readonly #turns = new Map<string, number>();

  constructor(owner: RotationOwner, pool: TaskLane) {
    this.#owner = owner;
    this.#pool = pool;
  }

  add(tenant: string): void {
    if (!this.#turns.has(tenant)) this.#turns.set(tenant, 0);
  }

  /** Runs until no tenant is left. Never rejects. */
  async run(): Promise<void> {
    try {
      for (let pauseMs = PAUSE_MS.first; this.#turns.size > 0 && this.#owner.leads();) {
        if (await this.#round()) pauseMs = PAUSE_MS.first;
        else {
          await sleep(pauseMs);
          pauseMs = Math.min(2 * pauseMs, PAUSE_MS.most);
        }
      }
    } catch (error) {
      this.#owner.failed(error);
    }
    this.#owner.ended();
  }

  /** Serves as many tenants as the pool has room for. Returns false if all must wait. */
  async #round(): Promise<boolean> {
    const { services, tenantConcurrency } = this.#owner;
    const load = await services.store.laneLoad(laneName(this.#pool));
    const depth = Math.min(POOL_DEPTH, Math.max(MIN_DEPTH, this.#turns.size));
    const room = depth - (load?.waiting ?? 0);
    if (room <= 0) return false;
    const next: Turn[] = [];
    for (const turn of this.#turns) if (next.push(turn) === room) break;
    for (const [tenant] of next) this.#turns.delete(tenant);
    const turns = await this.#withoutLane(next);
    if (turns.length === 0) return true;
    if (load === undefined) {
      await this.#owner.settle(this.#pool);
      this.#announceLanes();
    }
    const open = tenantConcurrency < Infinity ? await countPooled(services, this.#pool) : undefined;
    const served = await mapConcurrently(turns, AT_ONCE, async (turn) => {
      if ((open?.get(turn[0]) ?? 0) < tenantConcurrency && (await this.#move(turn))) return true;
      this.#turns.set(...turn);
      return false;
    });
    return served.includes(true);
  }

  /** Creates the lanes for which there is room, and returns the turns of the other tenants. */
  async #withoutLane(turns: readonly Turn[]): Promise<Turn[]> {
    const { services } = this.#owner;
    const lanes = (await services.store.lanes()).filter(({ tenant }) => isOfTenant(tenant));
    const names = new Set(lanes.map(laneName));
    const isBounded = allPool(services, this.#pool);
    // In a crowd of new tenants, most lanes would deliver one task, and then cost every host a poll until they are deleted.
    const isCrowded = this.#turns.size >= POOL_DEPTH;
    const rest: Turn[] = [];
    await mapConcurrently(turns, AT_ONCE, async (turn) => {
      const [tenant, moved] = turn;
      const lane = { ...this.#pool, tenant };
      if (names.has(laneName(lane))) return;
      const hasRoom =
        moved >= BUSY_FROM
          ? names.size < MAX_LANES.busy
          : moved === 0 && !isCrowded && names.size < MAX_LANES.any;
      if (isBounded && !(hasRoom && names.size < lanes.length + MAX_NEW)) {
        rest.push(turn);
        return;
      }
      names.add(laneName(lane));
      await this.#owner.settle(lane).catch((error: unknown) => {
        if (!isConsumerLimit(error)) this.#owner.failed(error);
        rest.push(turn);
      });
    });
    if (names.size > lanes.length) this.#announceLanes();
    return rest;
  }

  /** Moves a tenant's oldest task, and gives the tenant another turn if it had a task. Returns false if the queue is full. */
  async #move([tenant, moved]: Turn): Promise<boolean> {
    const { services } = this.#owner;
    const { js, store, runtime } = services;
    const pool = this.#pool;
    try {
      // After a change of the canary's share, the next scan puts the tenant into the other pool's rotation.
      if (runtime.canaries.poolOf(pool.agent, tenant) !== pool.tenant) return true;
      const task = await js.next(store.tasks, store.filter({ ...pool, tenant }), 1);
      if (task === undefined) return true;
      if (!(await moveToPool(services, task, pool.tenant))) return false;
      this.#turns.set(tenant, moved + 1);
    } catch (error) {
      if (isMeshError(error, "CONFLICT")) return false;
      this.#owner.failed(error);
    }
    return true;
  }

  #announceLanes(): void {
    sendTaskControl(this.#owner.services.runtime, "lane", newId(), this.#pool.agent);
  }
}
