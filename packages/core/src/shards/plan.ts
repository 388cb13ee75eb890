import { hash32 } from "../base/hash.ts";
import { buildRing, type Ring, type RingMember } from "../placement/ring.ts";
import { createAssigner, type Assignment } from "./assignment.ts";
import type { ShardConfig } from "./config.ts";
import type { Membership } from "./membership.ts";

type Assign = (previous: Assignment) => Assignment;

/** Whether this process waits for the membership to settle, takes partitions, or hands all of them over. */
export type PlanMode = "waiting" | "taking" | "leaving";

interface Assigners {
  readonly takers: Assign;
  readonly rescuers: Assign;
  readonly keepers: Assign;
}

/**
 * Computes the owner that each partition should have, from the members and the current owners. It keeps three assignments (see {@link
 * Membership}). `keepers` are the settled members to which owners hand partitions over. `takers` get unowned partitions and include new
 * members, which lowers the quotas, so no member takes a partition that it would have to give away again. `rescuers` take over expired
 * leases, and are members that have seen the expiry, because waiting for a new member each time could take forever.
 */
export class ShardPlan {
  readonly #config: ShardConfig;
  readonly #members: Membership;
  readonly #holders: (string | undefined)[];
  #takers: Assignment = [];
  #rescuers: Assignment = [];
  #keepers: Assignment = [];
  #assign: Assigners | undefined;
  /** The most recently built ring, from which the next ring is built incrementally. */
  #ring: Ring<RingMember> | undefined;
  /** Caches `rank` by partition until the plan changes, because an expired lease is checked on every input. */
  readonly #ranks = new Map<number, number>();
  #version = -1;
  #mode: PlanMode = "waiting";
  #outdated = false;

  constructor(config: ShardConfig, members: Membership) {
    this.#config = config;
    this.#members = members;
    this.#holders = Array.from({ length: config.partitions });
  }

  /** The member that is to take the partition if it has no owner. */
  taker(partition: number): string | undefined {
    return this.#takers[partition];
  }

  /** The member that is to take the partition if its lease has run out. */
  rescuer(partition: number): string | undefined {
    return this.#rescuers[partition];
  }

  /**
   * Returns this process's position in the queue for taking over a partition's expired lease. The rescuer is 0, and the others follow by a
   * hash of member and partition. Returns Infinity if this process has not been a member for long enough.
   */
  rank(partition: number): number {
    return this.#ranks.getOrInsertComputed(partition, () => this.#rank(partition));
  }

  #rank(partition: number): number {
    const self = this.#config.self.id;
    const rescuer = this.rescuer(partition);
    if (rescuer === self) return 0;
    if (this.#mode !== "taking" || rescuer === undefined) return Infinity;
    const ids = this.#members.seasoned().map(({ id }) => id);
    if (!ids.includes(self)) return Infinity;
    const place = (id: string): number => hash32(id, partition);
    const own = place(self);
    return 1 + ids.filter((id) => id !== rescuer && id !== self && place(id) < own).length;
  }

  /** Returns the member that should own the partition, even if another member owns the partition now. */
  keeper(partition: number): string | undefined {
    return this.#keepers[partition];
  }

  holder(partition: number): string | undefined {
    return this.#holders[partition];
  }

  /** Records the current owner of a partition. The plan needs no recomputing if it expected that owner. */
  hold(partition: number, holder: string | undefined): void {
    if (holder === this.#holders[partition]) return;
    this.#holders[partition] = holder;
    const asPlanned =
      this.taker(partition) === holder &&
      this.rescuer(partition) === holder &&
      this.keeper(partition) === holder;
    if (!asPlanned) this.#outdated = true;
  }

  /**
   * Recomputes the plan if its inputs have changed.
   * @returns whether it was recomputed
   */
  update(mode: PlanMode): boolean {
    const { version } = this.#members;
    if (version !== this.#version || mode !== this.#mode) this.#assign = this.#assigners(mode);
    else if (!this.#outdated) return false;
    this.#version = version;
    this.#mode = mode;
    this.#outdated = false;
    this.#ranks.clear();
    const { takers, rescuers, keepers } = this.#assign!;
    this.#takers = takers(this.#holders);
    this.#rescuers = rescuers === takers ? this.#takers : rescuers(this.#holders);
    this.#keepers = keepers === takers ? this.#takers : keepers(this.#holders);
    return true;
  }

  #assigners(mode: PlanMode): Assigners {
    const { partitions, capacityFactor } = this.#config;
    const members = this.#members;
    const ringOf = (candidates: readonly RingMember[]): Ring<RingMember> =>
      (this.#ring = buildRing(candidates, this.#ring));
    const among = (candidates: readonly RingMember[]): Assign =>
      createAssigner(candidates, partitions, capacityFactor, ringOf);
    if (mode === "leaving") {
      const heirs = among(members.others());
      return { takers: heirs, rescuers: heirs, keepers: heirs };
    }
    const trusted = mode === "waiting" ? [] : members.trusted();
    const seasoned = mode === "waiting" ? [] : members.seasoned();
    const takers = among(trusted);
    return {
      takers,
      rescuers: seasoned.length === trusted.length ? takers : among(seasoned),
      keepers: members.calm ? takers : among(members.counted()),
    };
  }
}
