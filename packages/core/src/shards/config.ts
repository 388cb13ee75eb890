import { DEFAULT_CAPACITY_FACTOR } from "./assignment.ts";
import { MeshError } from "../base/errors.ts";
import type { LeaseTiming } from "./claim.ts";
import type { MembershipTiming } from "./membership.ts";
import { DEFAULT_PARTITIONS } from "../placement/partition.ts";
import type { RingMember } from "../placement/ring.ts";

/** The settings of a {@link ShardMachine}, with times in ms. All processes of one agent must use the same settings. */
export interface ShardConfig extends LeaseTiming, MembershipTiming {
  /** This process as a member. Its id must never be reused, not even by the same process after a restart. */
  readonly self: RingMember;
  readonly partitions: number;
  readonly capacityFactor: number;
  /** How much longer than `ttlMs` others wait before a takeover. It must exceed the clock drift that accumulates over `ttlMs`. */
  readonly marginMs: number;
  /** The delay between successive candidates for taking over a partition whose lease has expired. */
  readonly deputyMs: number;
  /** A gap between two inputs that is longer than this counts as time in which this process was paused. */
  readonly stallMs: number;
}

/**
 * Fills in the defaults. Leases last 5 s, are renewed after a third of that, and are taken over 5 % after they expire. A new member counts
 * after 1 s of stable membership, or after 5 s at the latest. A silent member is excluded for 15 s, which is longer than the registry keeps
 * dead members (10 s). Throws `INVALID_CONTRACT` for invalid settings.
 */
export function shardConfig(config: Partial<ShardConfig> & Pick<ShardConfig, "self">): ShardConfig {
  const ttlMs = config.ttlMs ?? 5_000;
  const full: ShardConfig = {
    partitions: DEFAULT_PARTITIONS,
    capacityFactor: DEFAULT_CAPACITY_FACTOR,
    ttlMs,
    marginMs: ttlMs / 20,
    renewMs: ttlMs / 3,
    retryMs: ttlMs / 20,
    deputyMs: ttlMs / 8,
    stallMs: ttlMs / 4,
    settleMs: 1_000,
    settleMaxMs: 5_000,
    seasonMs: ttlMs + (config.marginMs ?? ttlMs / 20),
    silentMs: 15_000,
    quiesceMs: 10_000,
    ...config,
  };
  const { partitions, capacityFactor, renewMs, stallMs } = full;
  const times = [
    "marginMs",
    "deputyMs",
    "retryMs",
    "settleMs",
    "settleMaxMs",
    "seasonMs",
    "silentMs",
    "quiesceMs",
  ] as const;
  for (const name of times) {
    assertConfig(full[name] >= 0, `${name} must not be negative, but is ${full[name]}.`);
  }
  assertConfig(
    Number.isSafeInteger(partitions) && partitions > 0,
    `${partitions} is not a valid number of partitions: use 1 or more.`,
  );
  assertConfig(capacityFactor >= 1, `capacityFactor must be 1 or more, not ${capacityFactor}.`);
  assertConfig(ttlMs > 0 && ttlMs < Infinity, `ttlMs must be above 0, not ${ttlMs}.`);
  assertConfig(
    renewMs > 0 && renewMs < ttlMs,
    `renewMs must be below ttlMs ${ttlMs}, not ${renewMs}.`,
  );
  assertConfig(stallMs > 0, `stallMs must be above 0, not ${stallMs}.`);
  return full;
}

function assertConfig(holds: boolean, message: string): void {
  if (!holds) throw new MeshError("INVALID_CONTRACT", message);
}
