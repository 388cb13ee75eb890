import type { RingMember } from "../placement/ring.ts";

/** How long to wait for the membership to settle, in ms. */
export interface MembershipTiming {
  /** A new member gets partitions from other members once the membership has not changed for this long. */
  readonly settleMs: number;
  /** The longest time until a new member gets partitions from other members, so that constant churn cannot keep it out forever. */
  readonly settleMaxMs: number;
  /** How long a member must be present before it can have seen a lease expire. */
  readonly seasonMs: number;
  /** How long a member that failed to renew or claim its leases is excluded, unless it shows a sign of life. */
  readonly silentMs: number;
}

type Phase =
  | { readonly kind: "new" } // has seen no membership yet
  | { readonly kind: "changing"; readonly since: number; readonly last: number }
  | { readonly kind: "calm" };

/**
 * The members that count when partitions are assigned. Any member that is present may get a partition without an owner. A new
 * member gets a partition from its owner only when the membership has settled, since a move interrupts service. A member that leaves
 * or falls silent stops counting at once. So a member that is absent, or present, for less than the settling time takes nothing
 * away from others.
 *
 * `self` is always there: a process knows that it runs, whatever the registry says.
 */
export class Membership {
  readonly #self: RingMember;
  readonly #timing: MembershipTiming;
  #phase: Phase = { kind: "new" };
  #present = new Map<string, RingMember>();
  #settled = new Map<string, RingMember>();
  readonly #silent = new Map<string, number>(); // when each member's exclusion ends
  readonly #newMembers = new Map<string, number>(); // when each new member will have been present for `seasonMs`
  readonly #leaving = new Set<string>();
  #version = 0;

  constructor(self: RingMember, timing: MembershipTiming) {
    this.#self = self;
    this.#timing = timing;
  }

  /** Rises whenever the result of any query of this class may have changed. */
  get version(): number {
    return this.#version;
  }

  /** Whether the member list has been stable for long enough, at least once, for partitions to be assigned. */
  get settled(): boolean {
    return this.#settled.size > 0;
  }

  /** Whether every present member takes part in the assignment of partitions. */
  get calm(): boolean {
    return this.#phase.kind === "calm";
  }

  update(members: readonly RingMember[], now: number): void {
    const present = new Map(members.map((member) => [member.id, member]));
    if (!present.has(this.#self.id)) present.set(this.#self.id, this.#self);
    if (this.#phase.kind !== "new" && same(present, this.#present)) return;
    for (const id of present.keys()) {
      if (!this.#present.has(id)) this.#newMembers.set(id, now + this.#timing.seasonMs);
    }
    this.#present = present;
    this.#version++;
    for (const id of this.#newMembers.keys()) if (!present.has(id)) this.#newMembers.delete(id);
    for (const id of this.#silent.keys()) if (!present.has(id)) this.#silent.delete(id);
    for (const id of this.#leaving) if (!present.has(id)) this.#leaving.delete(id);
    if (this.settled && same(present, this.#settled)) this.#phase = { kind: "calm" };
    else {
      const since = this.#phase.kind === "changing" ? this.#phase.since : now;
      this.#phase = { kind: "changing", since, last: now };
    }
  }

  /** Call it periodically. It lets membership changes settle, and ends the exclusion of silent members. */
  tick(now: number): void {
    for (const ends of [this.#silent, this.#newMembers]) {
      for (const [id, until] of ends) if (now >= until && ends.delete(id)) this.#version++;
    }
    if (this.#phase.kind !== "changing") return;
    const { since, last } = this.#phase;
    const { settleMs, settleMaxMs } = this.#timing;
    if (now - last < settleMs && now - since < settleMaxMs) return;
    this.#settled = this.#present;
    this.#phase = { kind: "calm" };
    this.#version++;
  }

  /** Excludes a member that failed to renew or claim a lease. It is dead, paused or cut off, whatever the registry says. */
  blame(id: string, now: number): void {
    if (id === this.#self.id || !this.#present.has(id)) return;
    if (!this.#silent.has(id)) this.#version++;
    this.#silent.set(id, now + this.#timing.silentMs);
  }

  /** Ends a member's exclusion, because it has written a lease and so is alive. */
  heard(id: string): void {
    if (this.#silent.delete(id)) this.#version++;
  }

  /** Marks a member as leaving, so that it gets no more partitions. The registry may not know yet. */
  farewell(id: string): void {
    if (!this.#present.has(id) || this.#leaving.has(id)) return;
    this.#leaving.add(id);
    this.#version++;
  }

  /** Whether a member is present, not silent and not leaving. */
  trusts(id: string): boolean {
    return this.#present.has(id) && !this.#silent.has(id) && !this.#leaving.has(id);
  }

  /** The members for whom others give up partitions; none before the first membership has settled. */
  counted(): readonly RingMember[] {
    return [...this.#settled.values()].filter(({ id }) => this.trusts(id));
  }

  /** All trusted members, including those that have only just joined. */
  trusted(): readonly RingMember[] {
    return [...this.#present.values()].filter(({ id }) => this.trusts(id));
  }

  /** The trusted members that have been present long enough to see a lease expire, or all trusted members if none has. */
  seasoned(): readonly RingMember[] {
    const trusted = this.trusted();
    const seasoned = trusted.filter(({ id }) => !this.#newMembers.has(id));
    return seasoned.length > 0 ? seasoned : trusted;
  }

  /** The trusted members other than this process, which take over its partitions when it leaves. */
  others(): readonly RingMember[] {
    return this.trusted().filter(({ id }) => id !== this.#self.id);
  }
}

function same(a: ReadonlyMap<string, RingMember>, b: ReadonlyMap<string, RingMember>): boolean {
  if (a.size !== b.size) return false;
  for (const [id, { weight }] of a) if (b.get(id)?.weight !== weight) return false;
  return true;
}
