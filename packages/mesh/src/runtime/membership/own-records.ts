import { isMeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Logger } from "../../base/log.ts";
import type { RecordMarks, RegistryStore } from "../../transport/stores/registry-store.ts";
import { logBackgroundFailure } from "../retry-until-decided.ts";
import { LONGEST_TTL_S, USUAL_TTL_S } from "./neighbour-watch.ts";
import { serialOf } from "./record.ts";

const RENEWALS = 3; // renewals per lifetime of a record
const RENEW_AFTER_MS = (USUAL_TTL_S * 1_000) / RENEWALS;
const DEPENDENT_MS = (LONGEST_TTL_S - USUAL_TTL_S) * 1_000; // how often a dependent record is written
const RETRY_MS = 250;
const MAX_FAILURES = 4; // consecutive failed renewals, across all of this process's records, before the registry is restored

/** A record that this process has written. */
interface OwnRecord {
  readonly key: string;
  /** The ttl in seconds, if the record is renewed by itself. */
  ttlS(): number;
  value: Uint8Array;
  revision: number;
}

interface Registration extends OwnRecord {
  /** The key of the anchor that the record's last write named. */
  anchor?: string | undefined;
  /** Whether the stored record is a heartbeat, so that other records may name it. */
  isAnnounced?: boolean;
  dueAt: number;
  renewing?: Promise<void> | undefined;
}

/**
 * Keeps this process's records in the registry. One of them is the anchor, whose renewal is the heartbeat of the process. The others
 * depend on it (`heartbeats.ts`), and are written seldom and with a long ttl.
 */
export class OwnRecords {
  /** The revision of the last renewal that the broker has confirmed. */
  renewed = 0;
  readonly #store: RegistryStore;
  readonly #log: Logger;
  readonly #restore: () => void;
  readonly #records = new Map<string, Registration>();
  /** The keys whose deletion has failed. The heartbeat would keep such a record listed for its whole ttl. */
  readonly #undeleted = new Set<string>();
  #anchor: Registration | undefined;
  #failures = 0;

  /** @param restore is called when the bucket may be gone */
  constructor(store: RegistryStore, log: Logger, restore: () => void) {
    this.#store = store;
    this.#log = log;
    this.#restore = restore;
  }

  get size(): number {
    return this.#records.size;
  }

  has(key: string): boolean {
    return this.#records.has(key);
  }

  keysOf(agent: string): string[] {
    return [...this.#records.keys()].filter((key) => key.startsWith(`${agent}.`));
  }

  add(record: OwnRecord): void {
    // Spread over the interval, so that a thousand instances do not renew in one burst.
    const own = { ...record, dueAt: nowMs() + RENEW_AFTER_MS * (0.5 + Math.random() * 0.5) };
    this.#records.set(own.key, own);
    this.#anchor ??= own;
  }

  /** Writes a record again at the next tick, optionally with a new value. */
  rewrite(key: string, value?: Uint8Array): void {
    const own = this.#records.get(key);
    if (own === undefined) return;
    own.value = value ?? own.value;
    own.dueAt = 0;
  }

  /** Stops renewing a record at once, and then deletes it. */
  async remove(key: string): Promise<void> {
    const own = this.#records.get(key)!;
    this.#records.delete(key);
    if (this.#anchor === own) this.#anchor = undefined;
    await own.renewing;
    // A process that connects later would not list the dependents of a missing anchor.
    const detaching = this.#dependentsOf(own).map(async (dependent) => {
      await dependent.renewing;
      if (this.has(dependent.key)) await this.#renew(dependent, false);
    });
    await Promise.all(detaching);
    await this.#store.remove(key, own.revision).catch((err: unknown) => {
      this.#undeleted.add(key);
      this.#log.debug({ err, key }, "registry record not deleted yet");
    });
  }

  /** Writes all records unconditionally, because the broker may have lost them. */
  async restore(): Promise<void> {
    this.renewed = 0; // a recreated bucket restarts its revisions
    await Promise.all([...this.#records.values()].map((own) => this.#renew(own, true)));
  }

  /** Sends a heartbeat now, which extends the partition leases of these instances. Returns false if that is not possible yet. */
  beat(instances: readonly string[]): boolean {
    if (this.#anchor === undefined || this.#anchor.renewing) return false;
    void this.#renew(this.#anchor, false, instances.map(serialOf));
    return true;
  }

  tick(now: number): void {
    for (const own of this.#records.values()) {
      if (own.dueAt <= now && !own.renewing) void this.#renew(own, false);
    }
  }

  /** Repeats the failed deletions once, when the registry takes writes again. */
  #deleteAgain(): void {
    for (const key of this.#undeleted) {
      if (this.has(key)) continue;
      this.#store.remove(key).catch((err: unknown) => {
        this.#log.debug({ err, key }, "registry record left to expire");
      });
    }
    this.#undeleted.clear();
  }

  #dependentsOf({ key }: Registration): Registration[] {
    return [...this.#records.values()].filter(({ anchor }) => anchor === key);
  }

  #renew(own: Registration, anyRevision: boolean, serials: string[] = []): Promise<void> {
    own.renewing = this.#write(own, anyRevision, serials).finally(() => {
      own.renewing = undefined;
    });
    return own.renewing;
  }

  /** Decides how a record is written next. A record that already lives long, because its neighbours ping it, stands alone. */
  #plan(own: Registration, serials: string[]): RecordMarks & { ttlS: number; afterMs: number } {
    const ttlS = own.ttlS();
    const usual = { ttlS: USUAL_TTL_S, afterMs: RENEW_AFTER_MS };
    if (own === this.#anchor) {
      if (ttlS === USUAL_TTL_S || this.#dependentsOf(own).length > 0) {
        return { ...usual, heartbeat: { sentMs: Math.floor(nowMs()), serials } };
      }
      this.#anchor = undefined;
    }
    // The jitter keeps records that switched together from renewing together.
    if (ttlS !== USUAL_TTL_S) {
      return { ttlS, afterMs: ((ttlS * 1_000) / RENEWALS) * (0.5 + Math.random()) };
    }
    if (!this.#anchor?.isAnnounced) return usual;
    const afterMs = DEPENDENT_MS * (own.anchor ? 1 : Math.random());
    return { ttlS: LONGEST_TTL_S, afterMs, anchor: this.#anchor.key };
  }

  async #write(own: Registration, anyRevision: boolean, serials: string[]): Promise<void> {
    const { ttlS, afterMs, ...marks } = this.#plan(own, serials);
    own.anchor = marks.anchor;
    own.dueAt = nowMs() + afterMs; // the ttl runs from the send, however late a busy process reads the answer
    try {
      const expected = anyRevision ? undefined : own.revision;
      own.revision = await this.#store.put(own.key, own.value, ttlS, expected, marks);
      this.renewed = own.revision;
      own.isAnnounced = marks.heartbeat !== undefined;
      this.#failures = 0;
      this.#deleteAgain();
      if (ttlS === USUAL_TTL_S && this.has(own.key)) this.#anchor ??= own;
    } catch (error) {
      // The other processes may have dropped the dependents together with their anchor.
      for (const dependent of this.#dependentsOf(own)) dependent.dueAt = 0;
      if (isMeshError(error, "CONFLICT") && this.has(own.key)) return this.#write(own, true, []);
      if (this.#anchor === own) this.#anchor = undefined;
      this.#failed(own, error);
    }
  }

  #failed(own: Registration, error: unknown): void {
    const fields = { err: error, key: own.key };
    if (isMeshError(error, "UNAUTHORIZED")) {
      // The permission may be granted again while connected, so retry, but at the renewal interval instead of on every tick.
      own.dueAt = nowMs() + RENEW_AFTER_MS;
      return this.#log.error(fields, "an instance is not seen any more");
    }
    own.dueAt = nowMs() + RETRY_MS;
    logBackgroundFailure(this.#log, fields, "registry renewal failed, trying again");
    // The bucket can vanish while the connection stays up, if its cluster node dies or a process deletes it.
    if (++this.#failures < MAX_FAILURES) return;
    this.#failures = 0;
    this.#restore();
  }
}
