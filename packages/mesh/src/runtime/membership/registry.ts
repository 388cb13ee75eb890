import { isMeshError, sleep, settledWithin } from "@plexus/core";
import type { FailureDetector } from "./failure-detector.ts";
import { nowMs } from "../../base/clock.ts";
import type { Directory, InstanceInfo, Peer } from "../directory.ts";
import type { HaltStore } from "../halts/store.ts";
import type { Logger } from "../../base/log.ts";
import { LEADER_REMEDY } from "../../transport/jetstream/error.ts";
import type { RegistryChange, RegistryStore } from "../../transport/stores/registry-store.ts";
import { USUAL_TTL_S, type NeighbourWatch } from "./neighbour-watch.ts";
import type { Lifelines } from "./lifelines.ts";
import { parseInfo, registryKey } from "./record.ts";
import { singleFlight } from "../../base/single-flight.ts";
import { logBackgroundFailure } from "../retry-until-decided.ts";

const RENEWALS = 3; // renewals per lifetime of a record
const RENEW_AFTER_MS = (USUAL_TTL_S * 1_000) / RENEWALS;
const TICK_MS = 250;
const MAX_FAILURES = 4; // consecutive failed renewals, across all of this process's records, before the registry is restored
const SYNC_TIMEOUT_MS = 5_000;
const LATE_MS = 1_500;
const MIN_TIMEOUT_MS = 5_000; // a healthy but busy broker may need several seconds
const START_TIMEOUT_MS = 30_000; // an election takes 4 to 9 s, and the watch's consumer may then still be placed on the dead node
const START_PAUSE_MS = 250;
const CREATION_MS = 1_000; // time allowed for a process with the necessary permission to create the registry
const ABSENT_MS = 1_000; // polling interval while the registry does not exist

/** One of this process's own records. */
interface Registration {
  readonly key: string;
  /** The ttl in seconds for the next write of the record. */
  ttlS(): number;
  value: Uint8Array;
  revision: number;
  dueAt: number;
  renewing: Promise<void> | undefined;
  leaving: boolean;
}

/** Another process's record, as the watch last delivered it. */
interface Seen {
  readonly key: string;
  readonly value: Uint8Array;
  revision: number;
}

/** Keeps this process's instances in the registry, and the directory in step with everyone's. */
export class Registry {
  readonly #store: RegistryStore;
  readonly #directory: Directory;
  readonly #detector: FailureDetector;
  readonly #neighbours: NeighbourWatch;
  readonly #lifelines: Lifelines;
  readonly #halting: HaltStore;
  readonly #log: Logger;
  readonly #own = new Map<string, Registration>();
  /** Instances known before the watch restarted and not seen since, each with the time by which its record must have expired. */
  readonly #unconfirmed = new Map<string, number>();
  #seen = new WeakMap<Peer, Seen>();
  #stopWatch: (() => void) | undefined;
  #generation = 0;
  #lastChangeMs = nowMs();
  readonly #restoring = singleFlight(() => this.#restore());
  /** True if the connection or the watch broke again during a restoration. */
  #outdated = false;
  #failures = 0;
  /** When to check again for a missing registry that this process does not create. Undefined once the registry is open. */
  #lookAt: number | undefined;
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(
    store: RegistryStore,
    directory: Directory,
    detector: FailureDetector,
    neighbours: NeighbourWatch,
    lifelines: Lifelines,
    halting: HaltStore,
    log: Logger,
  ) {
    this.#store = store;
    this.#directory = directory;
    this.#detector = detector;
    this.#neighbours = neighbours;
    this.#lifelines = lifelines;
    this.#halting = halting;
    this.#log = log;
    directory.watch(({ type, instance }) => {
      const own = type === "changed" ? this.#own.get(registryKey(instance)) : undefined;
      if (own === undefined) return;
      own.value = lifelines.recordOf(instance);
      own.dueAt = 0;
    });
  }

  /**
   * Opens the bucket, and resolves when the directory matches the registry. Retries for a while, because a cluster that has lost a node
   * answers only after electing new leaders.
   * @param make if false, a missing bucket is not created until an instance registers
   * @param timeoutMs how long to retry
   * @returns false if the bucket does not exist
   */
  async start(make: boolean, timeoutMs = START_TIMEOUT_MS): Promise<boolean> {
    const begunAt = nowMs();
    const giveUpAt = begunAt + Math.max(timeoutMs, MIN_TIMEOUT_MS);
    const waits = `still connecting: the broker's JetStream does not answer, or has no leader. ${LEADER_REMEDY}`;
    const late = setTimeout(() => this.#log.warn({}, waits), LATE_MS);
    try {
      while (!(await this.#tryToStart(make, begunAt, giveUpAt)));
    } finally {
      clearTimeout(late);
    }
    this.#timer = setInterval(() => this.#tick(), TICK_MS);
    this.#timer.unref();
    return this.#lookAt === undefined;
  }

  async #tryToStart(make: boolean, begunAt: number, giveUpAt: number): Promise<boolean> {
    try {
      const registry = await this.#store.open(make);
      if (registry === "made") await this.#halting.made();
      if (registry === "absent") this.#lookAt = nowMs() + ABSENT_MS;
      else await this.#watch();
      return true;
    } catch (error) {
      const absent = error === this.#store.absence;
      const lastTime = nowMs() + START_PAUSE_MS >= (absent ? begunAt + CREATION_MS : giveUpAt);
      if (lastTime || !(absent || isMeshError(error, "NOT_CONNECTED"))) throw error;
      await sleep(START_PAUSE_MS);
      return false;
    }
  }

  /** Makes the registry if there is none yet. */
  async ensureExists(): Promise<void> {
    if (this.#lookAt !== undefined) await this.restore();
  }

  /**
   * Registers an instance. All processes see it within one broker round trip.
   * @param answersPings true if neighbours can ping the instance, which allows a longer ttl for its record
   */
  async register(info: InstanceInfo, answersPings: boolean): Promise<void> {
    const key = registryKey(info);
    const value = this.#lifelines.recordOf(info);
    await this.ensureExists();
    const revision = await this.#enter(key, value);
    // Spread over the interval, so that a thousand instances do not renew in one burst.
    const dueAt = nowMs() + RENEW_AFTER_MS * (0.5 + Math.random() * 0.5);
    const ttlS = (): number => (answersPings ? this.#neighbours.ttlS(info) : USUAL_TTL_S);
    this.#own.set(key, { key, ttlS, value, revision, dueAt, renewing: undefined, leaving: false });
    this.#directory.put(info);
  }

  /** Writes a new record with retries: in a cluster, a broker may not yet know a bucket that another process has just created. */
  async #enter(key: string, value: Uint8Array): Promise<number> {
    const giveUpAt = nowMs() + START_TIMEOUT_MS;
    for (;;) {
      try {
        return await this.#store.put(key, value, USUAL_TTL_S);
      } catch (error) {
        const later = isMeshError(error, "NOT_CONNECTED") && nowMs() < giveUpAt;
        if (!later || this.#closed) throw error;
      }
      await sleep(START_PAUSE_MS);
    }
  }

  /** Deletes an instance's record at once. */
  async leave(info: InstanceInfo): Promise<void> {
    const registration = this.#own.get(registryKey(info));
    if (registration === undefined) return;
    registration.leaving = true;
    this.#own.delete(registration.key);
    this.#directory.remove(info.instance);
    await registration.renewing;
    await this.#store.remove(registration.key, registration.revision).catch((error: unknown) => {
      this.#log.debug({ err: error, key: registration.key }, "registry record left to expire");
    });
  }

  /**
   * Removes an instance that the broker reports as disconnected from the registry, so that all processes learn of it. If the instance
   * reconnects, it registers itself again.
   */
  expel(instance: string): void {
    const peer = this.#directory.get(instance);
    if (peer === undefined || this.#own.has(registryKey(peer.info))) return;
    this.#directory.remove(instance);
    const isSameAgent = ({ key }: Registration): boolean => key.startsWith(`${peer.info.agent}.`);
    if (this.#store.limited && ![...this.#own.values()].some(isSameAgent)) return; // leave the record to expire
    // Remove by revision: many processes may notice at once, and every accepted write is broadcast to all processes.
    const revision = this.#seen.get(peer)?.revision;
    this.#store.remove(registryKey(peer.info), revision).catch((error: unknown) => {
      this.#log.debug({ err: error, instance }, "registry record left to expire");
    });
  }

  /** Tells all processes that the process of an instance is certainly gone. Without this write, they wait for its leases to run out. */
  reportDeath(agent: string, instance: string): void {
    if (!this.#detector.died(agent, instance)) return;
    this.#log.info({ instance }, "another host has died: its work is taken over");
    const removed = this.#store.remove(registryKey({ agent, instance }), undefined, "died");
    removed.catch((err: unknown) => this.#log.debug({ err, instance }, "death not reported"));
  }

  /** Restores the registry after a reconnection. If it did not exist before, the periodic check for it continues instead. */
  reconnected(): void {
    if (this.#lookAt === undefined) void this.restore();
  }

  /** Rewrites this process's records and rereads all others, because the broker may have lost the bucket. */
  restore(): Promise<void> {
    this.#outdated = true;
    return this.#restoring();
  }

  async #restore(): Promise<void> {
    let failed = false;
    const begunAt = nowMs();
    for (let delayMs = 100; !this.#closed; delayMs = Math.min(delayMs * 2, 2_000)) {
      this.#outdated = false;
      try {
        if ((await this.#store.open()) === "made") await this.#halting.made();
        this.#lookAt = undefined;
        this.#directory.blindness = undefined;
        await Promise.all([...this.#own.values()].map((own) => this.#renew(own, true)));
        await this.#watch();
        if (this.#outdated) continue;
        void this.#halting.read(this.#own.size > 0);
        if (failed) this.#log.info({}, "registry restored");
        return;
      } catch (error) {
        const { absence } = this.#store;
        this.#directory.blindness = absence;
        const early = error === absence && nowMs() - begunAt < CREATION_MS / 2;
        if (!failed && !early) {
          this.#log.warn({ err: error }, "registry not restored yet, trying again");
          failed = true;
        }
        await sleep(delayMs);
      }
    }
  }

  close(): void {
    this.#closed = true;
    this.#halting.close();
    this.#neighbours.close();
    this.#generation++;
    clearInterval(this.#timer);
    this.#stopWatch?.();
  }

  async #watch(): Promise<void> {
    this.#stopWatch?.();
    const generation = ++this.#generation;
    // Keep the known instances for as long as the registry cannot be read.
    for (const { id } of this.#directory.peers()) this.#unconfirmed.set(id, Infinity);
    this.#seen = new WeakMap(); // a recreated bucket restarts its revisions
    this.#halting.reading();
    const { promise: whenSynced, resolve: synced } = Promise.withResolvers<void>();
    const stop = await this.#store.watch({
      change: (change) => {
        this.#lastChangeMs = nowMs();
        if (generation === this.#generation) this.#apply(change);
      },
      synced,
      ended: () => {
        if (generation === this.#generation && !this.#closed) void this.restore();
      },
    });
    if (generation !== this.#generation) {
      stop();
      return;
    }
    this.#stopWatch = stop;
    await settledWithin(whenSynced, SYNC_TIMEOUT_MS);
    const expiresAt = nowMs() + USUAL_TTL_S * 1_000;
    for (const instance of this.#unconfirmed.keys()) this.#unconfirmed.set(instance, expiresAt);
  }

  #apply(change: RegistryChange): void {
    if (this.#halting.handleChange(change)) return;
    const dot = change.key.indexOf(".");
    const instance = change.key.slice(dot + 1);
    if (change.type !== "put") {
      this.#directory.remember(change.key.slice(0, dot));
      this.#directory.departed.set(change.key.slice(0, dot), instance);
      // A paused process may see its own record expire, and a disconnected process may find that it was expelled.
      const own = this.#own.get(change.key);
      if (own !== undefined) own.dueAt = 0; // register the instance again at once
      else if (change.type === "died") this.#detector.died(change.key.slice(0, dot), instance);
      else if (change.type === "expired") this.#detector.suspect(instance);
      else {
        this.#detector.clearSuspicion(instance);
        this.#directory.remove(instance);
      }
      return;
    }
    this.#unconfirmed.delete(instance);
    this.#detector.clearSuspicion(instance);
    if (!this.#own.has(change.key)) this.#read(instance, change);
  }

  /** Applies another process's record. Nearly all writes are unchanged renewals, which are not parsed. */
  #read(instance: string, change: Extract<RegistryChange, { type: "put" }>): void {
    const { key, value, revision } = change;
    const known = this.#directory.get(instance);
    const seen = known && this.#seen.get(known);
    if (seen?.key === key && Buffer.compare(seen.value, value) === 0) {
      seen.revision = revision;
      return;
    }
    const record = parseInfo(change);
    if (record === undefined) return this.#log.warn({ key }, "unreadable registry record ignored");
    const { lifeline, ...info } = record; // users see the directory, so leave out the lifeline's secret key
    this.#directory.put(info);
    this.#lifelines.found(info, lifeline);
    const peer = this.#directory.get(instance);
    // Copy the value, because it is a view into the whole buffer that was read from the socket.
    if (peer) this.#seen.set(peer, { key, value: new Uint8Array(value), revision });
  }

  /** Checks whether another process has created the registry in the meantime. */
  async #look(): Promise<void> {
    this.#lookAt = Infinity;
    const registry = await this.#store.open(false).catch(() => "absent");
    if (registry !== "absent") await this.restore();
    else if (this.#lookAt !== undefined) this.#lookAt = nowMs() + ABSENT_MS;
  }

  #tick(): void {
    const now = nowMs();
    if (this.#lookAt !== undefined) {
      if (now >= this.#lookAt) void this.#look();
      return;
    }
    this.#checkSilence(now);
    for (const own of this.#own.values()) {
      if (own.dueAt <= now && !own.renewing) void this.#renew(own, false);
    }
    for (const [instance, expiresAt] of this.#unconfirmed) {
      if (expiresAt > now) continue;
      this.#unconfirmed.delete(instance);
      const peer = this.#directory.get(instance);
      if (peer && !this.#own.has(registryKey(peer.info))) this.#detector.suspect(instance);
    }
  }

  /** Restarts a watch that has been silent for a whole ttl. Live instances renew more often than that, so the watch is broken. */
  #checkSilence(now: number): void {
    const anybody = !this.#directory.peers().next().done;
    if (!anybody || now - this.#lastChangeMs < USUAL_TTL_S * 1_000) return;
    this.#lastChangeMs = now;
    void this.restore();
  }

  #renew(own: Registration, anyRevision: boolean): Promise<void> {
    own.renewing = this.#write(own, anyRevision).finally(() => {
      own.renewing = undefined;
    });
    return own.renewing;
  }

  async #write(own: Registration, anyRevision: boolean): Promise<void> {
    try {
      const expected = anyRevision ? undefined : own.revision;
      const { value } = own;
      const ttlS = own.ttlS();
      const sentMs = nowMs(); // the ttl runs from the send, however late a busy process reads the answer
      own.revision = await this.#store.put(own.key, value, ttlS, expected);
      own.dueAt = own.value === value ? sentMs + renewAfterMs(ttlS) : 0; // write again at once if the value changed meanwhile
      this.#failures = 0;
    } catch (error) {
      if (isMeshError(error, "CONFLICT") && !own.leaving) return this.#write(own, true);
      if (isMeshError(error, "UNAUTHORIZED")) {
        // The permission may be granted again while connected, so retry, but at the renewal interval instead of on every tick.
        own.dueAt = nowMs() + RENEW_AFTER_MS;
        this.#log.error({ err: error, key: own.key }, "an instance is not seen any more");
        return;
      }
      own.dueAt = nowMs() + TICK_MS;
      const fields = { err: error, key: own.key };
      logBackgroundFailure(this.#log, fields, "registry renewal failed, trying again");
      // The bucket can vanish while the connection stays up, if its cluster node dies or a process deletes it.
      if (++this.#failures >= MAX_FAILURES && !this.#closed) {
        this.#failures = 0;
        void this.restore();
      }
    }
  }
}

/** The delay until the next renewal. Long ttls get jitter, so that records that switched together do not renew together. */
function renewAfterMs(ttlS: number): number {
  if (ttlS === USUAL_TTL_S) return RENEW_AFTER_MS;
  return ((ttlS * 1_000) / RENEWALS) * (0.5 + Math.random());
}
