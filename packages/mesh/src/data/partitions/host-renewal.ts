import { Semaphore, type ShardConfig, type ShardInput } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Heartbeat } from "../../runtime/membership/heartbeats.ts";
import type { Registry } from "../../runtime/membership/registry.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { LeaseStore } from "../../transport/stores/lease-store.ts";
import { onTick } from "./ticks.ts";

/** An instance that owns partitions, as the renewal of its process sees it. */
interface LeaseHolder {
  readonly entity: string;
  readonly config: ShardConfig;
  /** The number of leases that a heartbeat may extend now. */
  extensible(): number;
  /** The other owners that rely on heartbeats and have sent none for `ms`, unless their silence is already proven. */
  unheard(ms: number): ReadonlySet<string>;
  input(input: ShardInput): void;
}

/** The probes of one owner that has missed a heartbeat. */
interface Absence {
  /** Since when the broker has answered every probe with "no responders". */
  sinceMs?: number | undefined;
  /** The reply subject of the open probe. */
  reply?: string | undefined;
  sentMs: number;
}

const FEWEST_LEASES = 3; // a heartbeat costs two writes, so fewer leases are renewed one by one
const MAX_WRITES = 256; // a disk that takes 2 ms for each write finishes so many within half of their timeout
const PROBE_MS = 500;
const ANSWER_MS = 2_000; // a probe without an answer after so long has reached its owner
const NOTHING = new Uint8Array(0);

/**
 * Extends all partition leases of a process with one heartbeat in the registry, and gathers the proof that another owner has sent none.
 * A lease that no heartbeat extends is renewed by a write of its own, so ownership does not depend on the registry.
 */
export class HostRenewal {
  readonly store: LeaseStore;
  readonly #writes = new Semaphore(MAX_WRITES);
  readonly #runtime: Runtime;
  readonly #registry: Registry;
  /** The holders, beginning with the one whose turn it is to write a lease. */
  readonly #holders = new Set<LeaseHolder>();
  readonly #absences = new Map<string, Absence>();
  #beatMs = -Infinity;
  /** Since when the watch has missed no write. Infinity until the last heartbeat has come back. */
  #completeSinceMs = -Infinity;
  #cleanup: (() => void)[] = [];

  constructor(runtime: Runtime, registry: Registry, store: LeaseStore) {
    this.#runtime = runtime;
    this.#registry = registry;
    this.store = store;
  }

  /** Includes a holder until the returned function is called. */
  add(holder: LeaseHolder): () => void {
    if (this.#holders.add(holder).size === 1) {
      this.#cleanup = [
        onTick(this.#runtime, () => this.#tick()),
        this.#registry.heartbeats.watch((heartbeat) => this.#hear(heartbeat)),
      ];
    }
    return () => {
      if (!this.#holders.delete(holder) || this.#holders.size > 0) return;
      for (const end of this.#cleanup) end();
      this.#probe(new Set());
    };
  }

  /** Starts a lease write when its turn has come, because a process that starts many entities at once would overrun a slow disk. */
  enqueue(write: () => Promise<void>): void {
    this.#writes.admit({ start: () => void write().finally(() => this.#writes.release()) });
  }

  #tick(): void {
    if (!this.#runtime.link.connected) return this.#probe(new Set());
    const holders = [...this.#holders];
    const late = new Set(holders.flatMap((one) => Array.from(one.unheard(one.config.ttlMs / 2))));
    this.#probe(late);
    const sinceMs = nowMs() - this.#beatMs;
    const needsProof = (holder: LeaseHolder): boolean => {
      const { ttlMs, marginMs, renewMs } = holder.config;
      // Futile heartbeats in quick succession would replace each other, and so cause gaps in a watch that lags.
      const canProve = nowMs() - this.#completeSinceMs > ttlMs + marginMs;
      return (canProve || sinceMs >= renewMs) && holder.unheard(ttlMs + marginMs).size > 0;
    };
    const extended = holders.filter((one) => one.extensible() > 0);
    const isDue =
      extended.some(({ config }) => sinceMs >= config.renewMs) &&
      extended.reduce((sum, one) => sum + one.extensible(), 0) >= FEWEST_LEASES;
    if (!isDue && !(late.size > 0 && holders.some(needsProof))) return;
    if (!this.#registry.beat(extended.map(({ config }) => config.self.id))) return;
    this.#beatMs = nowMs();
    this.#completeSinceMs = Infinity;
  }

  #hear({ instances, own }: Heartbeat): void {
    if (own) this.#completeSinceMs = own.completeSinceMs;
    const byEntity = Map.groupBy(instances, ({ agent }) => agent);
    let writer: LeaseHolder | undefined;
    for (const holder of this.#holders) {
      for (const { instance: owner } of byEntity.get(holder.entity) ?? []) {
        holder.input({ type: "heartbeat", owner });
        if (!own || owner !== holder.config.self.id) continue;
        // The watch has delivered each host that registered before the heartbeat. A later one waits a whole ttl before a takeover.
        if (own.completeSinceMs > own.sentMs) continue;
        writer ??= holder;
        holder.input({ type: "extended", sentAt: own.sentMs, writeOne: writer === holder });
      }
      if (own) holder.input({ type: "complete", from: own.completeSinceMs, to: own.sentMs });
    }
    if (writer && this.#holders.delete(writer)) this.#holders.add(writer);
  }

  /** Asks the broker whether these owners are connected. A disconnected one sends no heartbeats, which needs no registry to prove. */
  #probe(owners: ReadonlySet<string>): void {
    const { inbox, link, subjects } = this.#runtime;
    for (const [owner, { reply, sentMs }] of this.#absences) {
      if (owners.has(owner) && (!reply || nowMs() < sentMs + ANSWER_MS)) continue;
      if (reply) inbox.forgetProbe(reply);
      this.#absences.delete(owner);
    }
    for (const owner of owners) {
      const absence = this.#absences.getOrInsertComputed(owner, (): Absence => ({
        sentMs: -Infinity,
      }));
      if (absence.reply || nowMs() < absence.sentMs + PROBE_MS) continue;
      const to = (absence.sentMs = nowMs());
      absence.reply = inbox.probe(() => {
        absence.reply = undefined;
        const from = (absence.sinceMs ??= nowMs());
        for (const holder of this.#holders) holder.input({ type: "complete", owner, from, to });
      });
      link.publish(subjects.control(owner), NOTHING, absence.reply);
    }
  }
}
