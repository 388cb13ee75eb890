import { nowMs } from "../../base/clock.ts";
import type { RegistryChange } from "../../transport/stores/registry-store.ts";
import { USUAL_TTL_S } from "./neighbour-watch.ts";
import { serialOf } from "./record.ts";

type Put = Extract<RegistryChange, { type: "put" }>;

/** A renewal of a process's anchor record, as the registry's watch has delivered it. */
export interface Heartbeat {
  /** The instances whose partition leases the heartbeat extends. */
  readonly instances: readonly { readonly agent: string; readonly instance: string }[];
  /** Set for a heartbeat of this process: when it was sent, and since when the watch has missed no write. In monotonic ms. */
  readonly own?: { readonly sentMs: number; readonly completeSinceMs: number };
}

/** The parts of the registry that {@link Heartbeats} uses. */
interface HeartbeatPorts {
  isOwn(key: string): boolean;
  /** Applies a change to the directory. */
  apply(change: RegistryChange): void;
}

interface Anchor {
  readonly dependents: Map<string, Put>;
  isLive: boolean;
  /** Identifies the last heartbeat. */
  last?: string;
  /** When the dependents expire if the anchor is not live. */
  untilMs: number;
}

/**
 * Reads heartbeats from the registry's watch. A process renews only one of its records, the anchor, and its other records name that one.
 * This class presents each renewal or expiry of an anchor as that of its dependents too. An anchor speaks only for records that name it,
 * so a host cannot keep alive, or end, an instance whose record it may not write.
 */
export class Heartbeats {
  readonly #ports: HeartbeatPorts;
  readonly #anchors = new Map<string, Anchor>();
  /** The keys of the anchors that are not live. */
  readonly #missing = new Set<string>();
  /** The anchor of each dependent record, by the record's key. */
  readonly #anchorOf = new Map<string, Anchor>();
  readonly #listeners = new Set<(heartbeat: Heartbeat) => void>();
  #revision = Number.NaN;
  #completeSinceMs = Infinity;

  constructor(ports: HeartbeatPorts) {
    this.#ports = ports;
  }

  /** Calls `listener` for each heartbeat. Returns a function that removes the listener. */
  watch(listener: (heartbeat: Heartbeat) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Forgets which records exist, because a new watch will deliver them again. */
  reset(): void {
    this.#anchorOf.clear();
    for (const [key, anchor] of this.#anchors) {
      anchor.dependents.clear();
      anchor.isLive = false;
      anchor.untilMs = nowMs() + USUAL_TTL_S * 1_000;
      this.#missing.add(key);
    }
    this.#revision = Number.NaN;
  }

  handle(change: RegistryChange): void {
    const { key, revision } = change;
    // The bucket keeps one message for each key, so a watch that lags skips the writes that were replaced meanwhile.
    if (revision !== this.#revision + 1) this.#completeSinceMs = nowMs();
    this.#revision = revision;
    this.#anchorOf.get(key)?.dependents.delete(key);
    this.#anchorOf.delete(key);
    if (change.type === "put" && change.heartbeat) return this.#renewed(change, change.heartbeat);
    if (change.type === "put" && change.anchor) this.#depends(change, change.anchor);
    else this.#ports.apply(change);
    const anchor = this.#anchors.get(key);
    if (anchor === undefined) return;
    anchor.isLive = false;
    this.#missing.add(key);
    if (change.type === "expired") this.#expire(key);
  }

  /** Expires the dependents of removed anchors, at the time when their own renewals would have run out. */
  tick(now: number): void {
    for (const key of this.#missing) if (this.#anchors.get(key)!.untilMs <= now) this.#expire(key);
  }

  #anchor(key: string): Anchor {
    return this.#anchors.getOrInsertComputed(key, () => {
      this.#missing.add(key);
      return { dependents: new Map(), isLive: false, untilMs: nowMs() + USUAL_TTL_S * 1_000 };
    });
  }

  #depends(record: Put, key: string): void {
    const anchor = this.#anchor(key);
    // Copy the value, because it is a view into the whole buffer that was read from the socket.
    anchor.dependents.set(record.key, { ...record, value: new Uint8Array(record.value) });
    this.#anchorOf.set(record.key, anchor);
    if (anchor.isLive) this.#ports.apply(record);
  }

  #renewed(record: Put, { sentMs, serials }: NonNullable<Put["heartbeat"]>): void {
    const anchor = this.#anchor(record.key);
    anchor.isLive = true;
    anchor.untilMs = nowMs() + USUAL_TTL_S * 1_000;
    this.#missing.delete(record.key);
    const records = [record, ...anchor.dependents.values()];
    for (const one of records) this.#ports.apply(one);
    // A new watch begins with the last heartbeat, even that of a dead process.
    const id = `${record.revision} ${sentMs}`;
    const isRepeated = anchor.last === id;
    anchor.last = id;
    if (isRepeated || this.#listeners.size === 0) return;
    const instances = records
      .filter(({ key }) => serials.includes(serialOf(key)))
      .map(({ key }) => key.split("."))
      .map(([agent = "", instance = ""]) => ({ agent, instance }));
    const own = { sentMs, completeSinceMs: this.#completeSinceMs };
    const heartbeat = this.#ports.isOwn(record.key) ? { instances, own } : { instances };
    for (const listener of this.#listeners) listener(heartbeat);
  }

  #expire(key: string): void {
    const { dependents } = this.#anchors.get(key)!;
    this.#anchors.delete(key);
    this.#missing.delete(key);
    for (const record of dependents.values()) {
      this.#anchorOf.delete(record.key);
      this.#ports.apply({ type: "expired", key: record.key, revision: record.revision });
    }
  }
}
