import { isMeshError, retrying, sleep, settledWithin } from "@plexus/core";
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
import { Heartbeats } from "./heartbeats.ts";
import { OwnRecords } from "./own-records.ts";

const TICK_MS = 250;
const STALLED_TICKS = 8; // ticks rather than time, because changes wait in the socket while this process is paused
const SYNC_TIMEOUT_MS = 5_000;
const LATE_MS = 1_500;
const MIN_TIMEOUT_MS = 5_000; // a healthy but busy broker may need several seconds
const START_TIMEOUT_MS = 30_000; // an election takes 4 to 9 s, and the watch's consumer may then still be placed on the dead node
const START_PAUSE_MS = 250;
const CREATION_MS = 1_000; // time allowed for a process with the necessary permission to create the registry
const ABSENT_MS = 1_000; // polling interval while the registry does not exist

/** Another process's record, as the watch last delivered it. */
interface Seen {
  readonly key: string;
  readonly value: Uint8Array;
  revision: number;
}

/** Keeps this process's instances in the registry, and the directory in step with everyone's. */
export class Registry {
  readonly heartbeats: Heartbeats;
  readonly #store: RegistryStore;
  readonly #directory: Directory;
  readonly #detector: FailureDetector;
  readonly #neighbours: NeighbourWatch;
  readonly #lifelines: Lifelines;
  readonly #halting: HaltStore;
  readonly #log: Logger;
  readonly #own: OwnRecords;
  /** Instances known before the watch restarted and not seen since, each with the time by which its record must have expired. */
  readonly #unconfirmed = new Map<string, number>();
  #seen = new WeakMap<Peer, Seen>();
  #stopWatch: (() => void) | undefined;
  #generation = 0;
  #lastChangeMs = nowMs();
  #lastRevision = 0;
  /** For how many ticks the watch has been silent, although it has not delivered this process's last renewal. */
  #stalledTicks = 0;
  #restartedMs = -Infinity;
  readonly #restoring = singleFlight(() => this.#restore());
  #isRestoring = false;
  /** True if the connection or the watch broke again during a restoration. */
  #outdated = false;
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
    this.#own = new OwnRecords(store, log, () => void this.restore());
    this.heartbeats = new Heartbeats({
      isOwn: (key) => this.#own.has(key),
      apply: (change) => this.#apply(change),
    });
    directory.watch(({ type, instance: info }) => {
      const key = registryKey(info);
      if (type === "changed" && this.#own.has(key))
        this.#own.rewrite(key, lifelines.recordOf(info));
    });
  }

  /** See {@link OwnRecords.beat}. */
  beat(instances: readonly string[]): boolean {
    return this.#own.beat(instances);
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
    await this.#halting.olderStopsKnown();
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
    const ttlS = (): number => (answersPings ? this.#neighbours.ttlS(info) : USUAL_TTL_S);
    this.#own.add({ key, ttlS, value, revision });
    this.#directory.put(info);
  }

  /** Writes a new record with retries: in a cluster, a broker may not yet know a bucket that another process has just created. */
  async #enter(key: string, value: Uint8Array): Promise<number> {
    return retrying(() => this.#store.put(key, value, USUAL_TTL_S), {
      when: (error) => isMeshError(error, "NOT_CONNECTED") && !this.#closed,
      forMs: START_TIMEOUT_MS,
      pause: START_PAUSE_MS,
    });
  }

  /** Deletes an instance's record at once. */
  async leave(info: InstanceInfo): Promise<void> {
    if (!this.#own.has(registryKey(info))) return;
    const removed = this.#own.remove(registryKey(info));
    this.#directory.remove(info.instance);
    await removed;
  }

  /** Tells all processes that an instance which has left holds no task. @param agoMs how long ago it stopped fetching tasks */
  async reportDrained(info: InstanceInfo, agoMs: number): Promise<void> {
    const marked = this.#store.markDrained(registryKey(info), agoMs).catch((err: unknown) => {
      this.#log.debug({ err, instance: info.instance }, "drain not reported");
    });
    await settledWithin(marked, LATE_MS);
  }

  /**
   * Removes an instance that the broker reports as disconnected from the registry, so that all processes learn of it. If the instance
   * reconnects, it registers itself again.
   */
  expel(instance: string): void {
    const peer = this.#directory.get(instance);
    if (peer === undefined || this.#own.has(registryKey(peer.info))) return;
    this.#directory.remove(instance);
    if (!this.#mayRemove(peer.info.agent)) return; // leave the record to expire
    // Remove by revision: many processes may notice at once, and every accepted write is broadcast to all processes.
    const revision = this.#seen.get(peer)?.revision;
    this.#store.remove(registryKey(peer.info), revision).catch((error: unknown) => {
      this.#log.debug({ err: error, instance }, "registry record left to expire");
    });
  }

  #mayRemove(agent: string): boolean {
    return !this.#store.limited || this.#own.keysOf(agent).length > 0;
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
    this.#isRestoring = true;
    let failed = false;
    const begunAt = nowMs();
    for (let delayMs = 100; !this.#closed; delayMs = Math.min(delayMs * 2, 2_000)) {
      this.#outdated = false;
      try {
        if ((await this.#store.open()) === "made") await this.#halting.made();
        this.#lookAt = undefined;
        this.#directory.blindness = undefined;
        await this.#own.restore();
        await this.#watch();
        if (this.#outdated) continue;
        void this.#halting.read(this.#own.size > 0);
        if (failed) this.#log.info({}, "registry restored");
        this.#isRestoring = false;
        this.#resetSilence(nowMs());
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
    this.heartbeats.reset();
    this.#halting.reading();
    const { promise: whenSynced, resolve: synced } = Promise.withResolvers<void>();
    const stop = await this.#store.watch({
      change: (change) => {
        if (generation !== this.#generation) return;
        this.#resetSilence(nowMs());
        this.#lastRevision = change.revision;
        this.heartbeats.handle(change);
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
      if (change.drainedAt !== undefined)
        this.#directory.drained.set(instance, {
          agent: change.key.slice(0, dot),
          at: change.drainedAt,
        });
      // A paused process may see its own record expire, and a disconnected process may find that it was expelled.
      if (this.#own.has(change.key)) this.#own.rewrite(change.key); // register the instance again at once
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
    this.#own.tick(now);
    this.heartbeats.tick(now);
    for (const [instance, expiresAt] of this.#unconfirmed) {
      if (expiresAt > now) continue;
      this.#unconfirmed.delete(instance);
      const peer = this.#directory.get(instance);
      if (peer && !this.#own.has(registryKey(peer.info))) this.#detector.suspect(instance);
    }
  }

  /**
   * Restarts a watch that has been silent for a whole ttl, since live instances renew more often than that. In a cluster, a missing renewal
   * of this process shows the fault sooner. A takeover of partitions waits for the watch, whose consumer may be on the broker that hangs.
   */
  #checkSilence(now: number): void {
    if (this.#isRestoring) return;
    const isBehind = this.#own.renewed > this.#lastRevision;
    const isStalled = isBehind && this.#store.clustered && ++this.#stalledTicks >= STALLED_TICKS;
    const anybody = !this.#directory.peers().next().done;
    if (!isStalled && !(anybody && now - this.#lastChangeMs >= USUAL_TTL_S * 1_000)) return;
    if (now - this.#restartedMs < USUAL_TTL_S * 1_000) return; // each restart rereads the bucket, which burdens a slow cluster
    this.#restartedMs = now;
    this.#log.debug({}, "the registry's watch is silent, restarting it");
    void this.restore();
  }

  #resetSilence(now: number): void {
    this.#lastChangeMs = now;
    this.#stalledTicks = 0;
  }
}
