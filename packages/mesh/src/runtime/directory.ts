import { BoundedMap, peakEwma, type Located, type MeshError, type Locality } from "@plexus/core";
import type { Obstacle } from "../transport/permissions/active-refusals.ts";
import type { CapabilityBreakers } from "./capability-breakers.ts";

/** The registry record of one agent instance. */
export interface InstanceInfo {
  readonly agent: string;
  /** Unique id of the instance, one subject token. */
  readonly instance: string;
  /** Name of the process's mesh connection, as given to `connect`. */
  readonly name: string;
  readonly version: string;
  readonly capabilities: readonly string[];
  /** The capabilities that are idempotent or read-only. */
  readonly repeatable?: readonly string[];
  /** For each capability that listens: its topic, a hash of its input's schema, its subject filter, and whether it has `gather`. */
  readonly listens?: Readonly<
    Record<
      string,
      {
        readonly topic: string;
        readonly schema: string;
        readonly filter?: string;
        readonly gathers?: true;
      }
    >
  >;
  readonly weight: number;
  readonly concurrency: number;
  /** The hostname of the instance's operating system or container. */
  readonly host: string;
  /** The instance's zone and machine, if they were given to `connect`. */
  readonly place?: Locality;
  /** The share of the agent's work that the instance requests for its version, from 0 to 1. */
  readonly canary?: number;
  /** @internal Set for the host of an entity, which follows no canary's share. */
  readonly ignoresShare?: true;
  readonly pid: number;
  /** When the instance started, in milliseconds since the epoch. */
  readonly startedAt: number;
  /** Base URL of the process's /metrics, /livez and /readyz, if it serves them. */
  readonly http?: string;
  /** @internal The version of the mesh that the instance writes. Releases before 0.11.0 and hosts without Plexus state none. */
  readonly meshVersion?: number;
  /** Set if the instance obeys `plexus halt`. A host without Plexus does not. */
  readonly obeysHalts?: true;
  /** Set if the instance obeys `plexus queue pause`. */
  readonly obeysPauses?: true;
  /** Set if the instance can pull, in parts, a request that is too large for one message. */
  readonly takesParts?: true;
  /** Set if the instance, on taking over a partition, waits for the former owner's running work and records the results. */
  readonly collects?: true;
  /** @internal The options of an assistant's `show` that are true. */
  readonly shows?: readonly string[];
  /** Set if the instance's tasks or records are in streams of their own. */
  readonly isolated?: true;
  /** Set if the instance accepts drain orders and state queries only on their dedicated subjects. */
  readonly guarded?: true;
  /** The capabilities that the instance reports as failing. Callers prefer other instances for them. */
  readonly failing?: Readonly<Record<string, Failing>>;
  /** The operations that the broker currently refuses this instance, as the instance reports them. */
  readonly obstacles?: readonly Obstacle[];
  /** The instance's reasons for having made no progress for half a minute although it is connected. */
  readonly stalled?: readonly string[];
}

/** False for a host that speaks the wire format without Plexus. */
export function runsPlexus({ info }: Peer): boolean {
  return info.meshVersion !== undefined;
}

/** The client id of the process that hosts an instance. */
export function processOf(instance: string): string {
  return instance.slice(0, instance.lastIndexOf("-"));
}

/** Why an instance is avoided for a capability. */
export interface Failing {
  /** Code of the last error. */
  readonly code: string;
  /** When the failures started, in milliseconds since the epoch. */
  readonly since: number;
  /** The last error's message. Present only in the instance's own report. */
  readonly message?: string;
}

/** A membership event: an instance joined, changed its record, or left. */
export type MembershipChange =
  | { readonly type: "joined" | "changed"; readonly instance: InstanceInfo }
  | { readonly type: "left"; readonly instance: InstanceInfo };

const OTHERS_FADE_MS = 1_000;
const MAX_DRAINED = 1_000;

/** A live instance as callers see it, with the load and latency figures that placement uses. */
export class Peer implements Located {
  info: InstanceInfo;
  outstanding = 0;
  /** This process's record of the instance's failures and slowness, by capability. */
  suspicions: Map<string, CapabilityBreakers> | undefined;
  #ewmaMs = 0;
  #others = 0;
  #othersAt = -Infinity;
  #observedAt = 0;
  #now: () => number;

  constructor(info: InstanceInfo, now: () => number) {
    this.info = info;
    this.#now = now;
  }

  get id(): string {
    return this.info.instance;
  }

  get weight(): number {
    return this.info.weight;
  }

  get place(): Locality | undefined {
    return this.info.place;
  }

  get concurrency(): number {
    return this.info.concurrency;
  }

  /** The moving average of the latency. It decays while no answer arrives, so that one slow answer does not repel calls forever. */
  get ewmaMs(): number {
    return peakEwma(this.#ewmaMs, 0, this.#now() - this.#observedAt);
  }

  /** The number of other callers' calls in the instance's last load report, or 0 if that report is stale. */
  get others(): number {
    return this.#now() - this.#othersAt < OTHERS_FADE_MS ? this.#others : 0;
  }

  /** Records an answer's latency, and the number of calls that the instance had in flight. */
  observe(elapsedMs: number, load: number, now: number): void {
    this.#ewmaMs = peakEwma(this.#ewmaMs, elapsedMs, now - this.#observedAt);
    this.#observedAt = now;
    this.#others = Math.max(0, load - this.outstanding);
    this.#othersAt = now;
  }
}

/** This process's list of live instances, indexed by agent and capability. */
export class Directory {
  readonly #peers = new Map<string, Peer>();
  readonly #agents = new Map<string, Map<string, Peer>>();
  /** The agents that have lost at least one instance. */
  readonly #past = new Set<string>();
  /** Cached candidates per agent and capability. A change replaces the array, so placements detect changes by its identity. */
  readonly #candidates = new Map<string, Map<string, readonly Peer[]>>();
  /** Caches each agent's sorted instances, and those that have joined since the sort. `joined` is undefined if the cache is current. */
  readonly #order = new Map<string, { sorted: readonly Peer[]; joined: Set<Peer> | undefined }>();
  readonly #missed = new Set<string>();
  readonly #listeners = new Set<(change: MembershipChange) => void>();
  readonly #now: () => number;
  /** Set while the registry is missing, so that recently started instances are unknown. The error explains why. */
  blindness: MeshError | undefined;
  /** For each agent, the instance whose registry record disappeared most recently. */
  readonly departed = new Map<string, string>();
  /** The instances that have drained and hold no task, with the broker's time at which each stopped fetching. */
  readonly drained = new BoundedMap<string, { agent: string; at: number }>(MAX_DRAINED);

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Live instances of `agent` that offer `capability`, in a stable order. */
  candidates(agent: string, capability: string): readonly Peer[] {
    let byCapability = this.#candidates.get(agent);
    if (byCapability === undefined) {
      byCapability = new Map();
      this.#candidates.set(agent, byCapability);
    }
    let found = byCapability.get(capability);
    if (found === undefined) {
      found = this.instancesOf(agent).filter((peer) => peer.info.capabilities.includes(capability));
      byCapability.set(capability, found);
    }
    return found;
  }

  /** Live instances of `agent`, sorted by id. */
  instancesOf(agent: string): readonly Peer[] {
    const order = this.#order.get(agent);
    if (order?.joined) {
      // Sorting a nearly sorted array takes one pass.
      const stayed = order.sorted.filter((peer) => this.#peers.get(peer.id) === peer);
      order.sorted = [...stayed, ...order.joined].toSorted((a, b) => (a.id < b.id ? -1 : 1));
      order.joined = undefined;
    }
    return order?.sorted ?? [];
  }

  /** How many instances are live, of all agents. */
  get size(): number {
    return this.#peers.size;
  }

  countOf(agent: string): number {
    return this.#agents.get(agent)?.size ?? 0;
  }

  has(agent: string): boolean {
    return this.countOf(agent) > 0;
  }

  /** True if the agent has no instance, but only on the first call since it lost its last one. */
  newlyMissed(agent: string): boolean {
    if (this.has(agent) || this.#missed.has(agent)) return false;
    this.#missed.add(agent);
    return true;
  }

  /** The agents that have live instances. */
  agents(): string[] {
    return [...this.#agents.keys()];
  }

  /** The capabilities that an agent's live instances offer. */
  offeredBy(agent: string): string[] {
    const peers = [...(this.#agents.get(agent)?.values() ?? [])];
    return [...new Set(peers.flatMap(({ info }) => info.capabilities))];
  }

  /** True if an instance of the agent has left since this process joined, or up to a minute before that. */
  remembers(agent: string): boolean {
    return this.#past.has(agent);
  }

  /** Records that an instance of the agent has left. */
  remember(agent: string): void {
    this.#past.add(agent);
  }

  /** Agents and how many instances of each are live. */
  counts(): Map<string, number> {
    return new Map([...this.#agents].map(([agent, peers]) => [agent, peers.size]));
  }

  peers(): IterableIterator<Peer> {
    return this.#peers.values();
  }

  get(instance: string): Peer | undefined {
    return this.#peers.get(instance);
  }

  put(info: InstanceInfo): void {
    const known = this.#peers.get(info.instance);
    if (known) {
      const changed = JSON.stringify(known.info) !== JSON.stringify(info);
      if (!changed) return;
      known.info = info;
      this.#candidates.delete(info.agent);
      this.#emit({ type: "changed", instance: info });
      return;
    }
    this.#missed.delete(info.agent);
    const peer = new Peer(info, this.#now);
    this.#peers.set(info.instance, peer);
    this.#agents.getOrInsertComputed(info.agent, () => new Map()).set(info.instance, peer);
    this.#unsorted(info.agent).add(peer);
    this.#candidates.delete(info.agent);
    this.#emit({ type: "joined", instance: info });
  }

  remove(instance: string): void {
    const peer = this.#peers.get(instance);
    if (peer === undefined) return;
    const { agent } = peer.info;
    this.remember(agent);
    this.#peers.delete(instance);
    const peers = this.#agents.get(agent);
    peers?.delete(instance);
    this.#unsorted(agent).delete(peer);
    if (peers?.size === 0) {
      this.#agents.delete(agent);
      this.#order.delete(agent);
    }
    this.#candidates.delete(agent);
    this.#emit({ type: "left", instance: peer.info });
  }

  /** Calls `listener` on every change. Returns a function that removes the listener. */
  watch(listener: (change: MembershipChange) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #unsorted(agent: string): Set<Peer> {
    const order = this.#order.getOrInsert(agent, { sorted: [], joined: undefined });
    return (order.joined ??= new Set());
  }

  #emit(change: MembershipChange): void {
    for (const listener of this.#listeners) listener(change);
  }
}
