import {
  DEFAULT_TENANT,
  assistantOf,
  jobAgent,
  canaryTakes,
  canaryWeights,
  unescapeKey,
  type Canary,
  type RingMember,
} from "@plexus/core";
import { CANARY_POOL, POOL, isPool } from "../transport/tasks/task-lane.ts";
import type { Directory, InstanceInfo, Peer } from "./directory.ts";
import type { CanaryOrder, Halts } from "./halts.ts";

/** An agent's instances, split into those of other versions and those of the canary. */
export type Sides = readonly [others: readonly Peer[], canary: readonly Peer[]];

/** True for a number from 0 to 1. */
export const isShare = (value: unknown): value is number =>
  typeof value === "number" && value >= 0 && value <= 1;

/**
 * Determines each agent's canary version and its share from the registry alone, so that all processes agree. An operator's order applies
 * while its version has instances. Otherwise the canary is the highest version whose instances request a share.
 */
export class Canaries {
  readonly #directory: Directory;
  #orders: readonly CanaryOrder[] = [];
  /** Agents that have a canary order, or have had an instance that requests a share. All other agents skip the lookup. */
  readonly #concerned = new Set<string>();
  /** The cached canary of each agent. Null means that the agent has none. */
  readonly #known = new Map<string, Canary | CanaryOrder | null>();
  readonly #sides = new WeakMap<readonly Peer[], { version: string; sides: Sides }>();

  constructor(directory: Directory, halts: Halts) {
    this.#directory = directory;
    directory.watch(({ instance: { agent, canary } }) => {
      if (canary !== undefined) this.#concerned.add(agent);
      this.#known.delete(agent);
    });
    halts.watch(() => {
      this.#orders = [...halts.canaries, ...halts.canaries.flatMap(ordersForJobs)];
      for (const { agent } of this.#orders) this.#concerned.add(agent);
      this.#known.clear();
    });
  }

  of(agent: string): Canary | CanaryOrder | undefined {
    if (this.#concerned.size === 0 || !this.#concerned.has(agent)) return undefined;
    let canary = this.#known.get(agent);
    if (canary === undefined) {
      canary = this.#find(agent) ?? null;
      this.#known.set(agent, canary);
    }
    return canary ?? undefined;
  }

  /** Returns the owners of one agent's partitions, weighted by the canary's share. All must follow it, or they would disagree. */
  weigh(owners: readonly InstanceInfo[], partitions: number): readonly RingMember[] {
    const members = owners.map(({ instance: id, weight, version }) => ({ id, weight, version }));
    const canary = owners[0] && this.of(owners[0].agent);
    return canary && !owners.some(({ ignoresShare }) => ignoresShare)
      ? canaryWeights(members, canary, partitions)
      : members;
  }

  /** Splits candidates by canary version. The result is cached, so the same `candidates` array gives the same arrays. */
  sides(candidates: readonly Peer[], { version }: Canary): Sides {
    const known = this.#sides.get(candidates);
    if (known?.version === version) return known.sides;
    const sides: Sides = [
      candidates.filter(({ info }) => info.version !== version),
      candidates.filter(({ info }) => info.version === version),
    ];
    this.#sides.set(candidates, { version, sides });
    return sides;
  }

  /**
   * True if an instance should pull from a task queue during a canary rollout. Either the canary or the other versions pull each queue: a
   * tenant's queue by the tenant's assignment, the shared queue by the greater share. If they have no working instance, the rest do.
   * @param tenant the tenant, escaped as a subject token
   */
  pulls({ agent, version }: InstanceInfo, capability: string, tenant = DEFAULT_TENANT): boolean {
    const canary = this.of(agent);
    if (canary === undefined) return true;
    const its =
      tenant === DEFAULT_TENANT ? canary.share > 0.5 : this.poolOf(agent, tenant) === CANARY_POOL;
    return its === (version === canary.version) || !this.#works(canary, capability, its);
  }

  /** The pool for a tenant's tasks, by the tenant's assignment. @param tenant the tenant token of a lane */
  poolOf(agent: string, tenant: string): string {
    if (isPool(tenant)) return tenant;
    const canary = this.of(agent);
    const its = canary && canaryTakes(canary, unescapeKey(tenant) ?? tenant, Math.random);
    return its ? CANARY_POOL : POOL;
  }

  /** Returns a function that reports whether the result of {@link pulls} may have changed since that function's last call. */
  follow({ agent, capabilities }: InstanceInfo): () => boolean {
    const state = (): string => {
      const canary = this.of(agent);
      if (canary === undefined) return "";
      const working = capabilities.map((name) =>
        [false, true].map((its) => this.#works(canary, name, its)),
      );
      return JSON.stringify([canary, working]);
    };
    let last = state();
    return () => {
      const before = last;
      last = state();
      return last !== before;
    };
  }

  #works(canary: Canary, capability: string, its: boolean): boolean {
    const side = this.sides(this.#directory.candidates(canary.agent, capability), canary)[+its]!;
    return side.some(({ info }) => info.failing?.[capability] === undefined);
  }

  #find(agent: string): Canary | CanaryOrder | undefined {
    const order = this.#orders.find((one) => one.agent === agent);
    let asked: Canary | undefined;
    for (const { info } of this.#directory.instancesOf(agent)) {
      const { version, canary: share } = info;
      if (order && version === order.version) return order;
      if (!isShare(share) || typeof version !== "string") continue;
      const wins =
        asked === undefined ||
        (version === asked.version ? share < asked.share : isHigher(version, asked.version));
      if (wins) asked = { agent, version, share };
    }
    return asked;
  }
}

/** An assistant's share also applies to the agent that runs its background jobs. */
function ordersForJobs(order: CanaryOrder): CanaryOrder[] {
  const assistant = assistantOf(order.agent);
  return assistant === undefined ? [] : [{ ...order, agent: jobAgent("jobs", assistant) }];
}

/** Compares versions, treating runs of digits as numbers: 1.10.0 is higher than 1.9.0. */
function isHigher(version: string, other: string): boolean {
  const [a, b] = [version, other].map((one) => one.replaceAll(/\d+/g, (n) => n.padStart(20, "0")));
  return a === b ? version > other : a! > b!;
}
