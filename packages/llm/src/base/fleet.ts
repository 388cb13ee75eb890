import type { AuditEvent, Duration } from "@plexus/core";
import type { Allowance } from "./allowance.ts";
import type { Log } from "./log.ts";

/**
 * The shared storage and the metrics of the model layer. A `Mesh` of `@plexus/mesh` implements this interface, and {@link localFleet}
 * implements it for a single process.
 */
export interface Fleet {
  /** The id of this process, unique within the fleet. */
  readonly client: string;
  /** @internal The name of the mesh, which is the same in all its processes. */
  readonly mesh?: string;
  bucket(name: string, options?: BucketOptions): Bucket;
  /** True once the fleet is closed, after which waiting for its buckets is pointless. */
  readonly closed?: boolean;
  readonly meter: Meter;
  /** The audit trail, which records approvals and budget changes. */
  readonly audit?: { record(event: AuditEvent): void };
  /** If true, no prompt is logged, because a logged prompt could outlive the erasure of a person's data. */
  readonly usesForgettable?: boolean;
  /** @internal The role of this process may spend from budgets, but not set or release them. */
  readonly onlySpends?: boolean;
  /** @internal True if no other process shares the buckets. */
  readonly isLocal?: boolean;
  /** The logger that the model layer uses unless it is given another. */
  readonly log?: Log;
  /** The spending limits of the requests that led to the running handler. Absent: there are no such limits. */
  allowances?(): readonly Allowance[];
  /** @internal Returns the function that records a call's cost for the running cascade. */
  expenses?(): ((cost: { nanoUsd: number; unpriced: boolean }) => void) | undefined;
  /** The running handler's deadline and signal. Model calls end with the handler and never wait past its deadline. Absent: no limit. */
  handling?(): Handling | undefined;
}

const members = new WeakMap<Fleet, number>();

/** A unique name for each `openModels()`, so that two on one connection do not confuse their budget grants and probes. */
export function newMember(fleet: Fleet): string {
  const before = members.get(fleet) ?? 0;
  members.set(fleet, before + 1);
  return before === 0 ? fleet.client : `${fleet.client}.m${before}`;
}

/** The deadline and cancellation of a running handler. */
export interface Handling {
  /** Time until the handler's deadline, or Infinity if there is none. */
  readonly leftMs: number;
  /** Fires at the handler's deadline, or when its caller gives up. */
  readonly signal: AbortSignal;
}

/** Storage settings of a bucket. */
export interface BucketOptions {
  /** `file` storage survives a restart of the broker, and `memory` storage does not. */
  readonly storage?: "file" | "memory";
  readonly ttl?: Duration;
  readonly maxBytes?: number;
}

/** A key with its value. `value` is undefined for a deleted key. */
export interface Entry {
  readonly key: string;
  readonly value: unknown;
  /** Rises with every write to the bucket. */
  readonly revision: number;
}

/** Small values under keys, shared by processes, with compare-and-set. */
export interface Bucket {
  get(key: string): Promise<Entry | undefined>;
  /**
   * Writes a value, or deletes the key if `value` is undefined. Rejects with `CONFLICT` if `revision` is not the key's current revision (0:
   * the key is absent), and with `TIMEOUT` if the outcome of the write is unknown.
   */
  put(
    key: string,
    value: unknown,
    options?: { readonly revision?: number; readonly ttl?: Duration },
  ): Promise<number>;
  /** @internal How long ago the key's value was written, by the broker's clock. */
  ageMs?(key: string): Promise<number>;
  /** Whether any process has created the bucket. This check does not create it. */
  exists?(): Promise<boolean>;
  keys(): Promise<string[]>;
  /** Calls the listener with the current entries, then with every change. Resolves with a function that stops the watch. */
  watch(listener: (entry: Entry) => void, key?: string): Promise<() => void>;
}

/** Makes metrics. Label values come from bounded sets. */
export interface Meter {
  counter(name: string, help: string, labels: readonly string[]): Family<Cell>;
  gauge(name: string, help: string, labels: readonly string[]): Family<Cell>;
  histogram(
    name: string,
    help: string,
    labels: readonly string[],
    buckets: readonly number[],
  ): Family<{ observe(value: number): void }>;
}

/** The time series of one metric. */
export interface Family<C> {
  with(labels: Record<string, string>): C;
}

/** One time series. */
export interface Cell {
  value: number;
}
