import {
  canaryTakes,
  createPlacement,
  type Canary,
  type Nearness,
  type Placement,
  type PlacementSpec,
} from "@plexus/core";
import type { Cell } from "../../base/metrics/histogram.ts";
import type { Sides } from "../../runtime/canaries.ts";
import type { Peer } from "../../runtime/directory.ts";
import type { Runtime } from "../../runtime/runtime.ts";

/** The instances that a call has already tried. */
type Tried = ReadonlySet<Peer> | undefined;

/** Selects a group of an agent's instances: 1 for the canary version, 0 for all other versions. */
type Side = 0 | 1;

/**
 * Chooses an instance for one capability: first by version (canary or not), then by health, then by nearness, then by the placement
 * strategy. Each step caches its lists until an instance changes, so a choice never scans all instances.
 */
export class InstanceChoice {
  readonly #runtime: Runtime;
  readonly #agent: string;
  readonly #capability: string;
  readonly #work: "call" | "idempotent call" | "task";
  /** Two load balancers: index 0 for the instances of other versions, and index 1 for those of the canary. */
  readonly #placements: readonly [Placement, Placement];
  readonly #nearness: readonly Nearness[] | undefined;
  /** This process's zone, if cross-zone calls are counted. */
  readonly #zone: string | undefined;
  #crossings: Map<string, Cell> | undefined;

  /** Throws `INVALID_CONTRACT` for a strategy that does not exist. */
  constructor(
    runtime: Runtime,
    agent: string,
    capability: string,
    spec: PlacementSpec,
    work: "call" | "idempotent call" | "task",
  ) {
    this.#runtime = runtime;
    this.#agent = agent;
    this.#capability = capability;
    this.#work = work;
    this.#placements = [createPlacement(spec), createPlacement(spec)];
    // Ignore zone and machine for tasks, which go through a stream, and for strategies that promise round-robin or one owner per key.
    const places = work === "task" ? undefined : runtime.places;
    const byLoad = spec === "leastOutstanding" || spec === "peakEwma";
    this.#nearness = byLoad ? places?.nearness(agent, capability) : undefined;
    this.#zone = places?.here.zone;
  }

  /** The instance for an attempt, or undefined if none is left. */
  choose(tried: Tried, key: string | undefined, now: number): Peer | undefined {
    const { directory, canaries } = this.#runtime;
    const all = directory.candidates(this.#agent, this.#capability);
    const canary = canaries.of(this.#agent);
    const peer = canary
      ? this.#byShare(canaries.sides(all, canary), canary, tried, key, now)
      : this.#among(all, 0, tried, key, now);
    if (this.#zone !== undefined && peer) this.#countCrossing(peer);
    return peer;
  }

  /** True if {@link choose} would find an instance that is not in `tried`. */
  remains(tried: ReadonlySet<Peer>, key: string | undefined): boolean {
    const { directory, canaries } = this.#runtime;
    const all = directory.candidates(this.#agent, this.#capability);
    const canary = canaries.of(this.#agent);
    if (canary === undefined) return hasUntried(all, tried);
    const sides = canaries.sides(all, canary);
    const open = this.#open(sides, canary, sideOf(canary, key), key);
    return open.some((side) => hasUntried(sides[side], tried));
  }

  /** Records an answer. @param tookMs undefined for an error */
  answered(peer: Peer, load: number, tookMs: number | undefined, now: number): void {
    if (this.#nearness === undefined) return;
    const canary = this.#runtime.canaries.of(this.#agent);
    this.#nearness[+(canary?.version === peer.info.version)]!.observe(peer, load, tookMs, now);
  }

  #byShare(
    sides: Sides,
    canary: Canary,
    tried: Tried,
    key: string | undefined,
    now: number,
  ): Peer | undefined {
    const own = sideOf(canary, key);
    const open = this.#open(sides, canary, own, key);
    let peer = open[0] === own ? undefined : this.#trial(sides[own], tried, now);
    for (const side of open) peer ??= this.#among(sides[side], side, tried, key, now);
    return peer;
  }

  /**
   * Returns which version groups (canary, others) may serve a call, best first. Retries also respect a key's group and a share of 0 or 1.
   */
  #open(sides: Sides, { share }: Canary, own: Side, key: string | undefined): readonly Side[] {
    const other = own === 0 ? 1 : 0;
    if (sides[own].length === 0) return [other];
    const fails = this.#sound(sides[own]).length === 0;
    if (fails && this.#sound(sides[other]).length > 0) return [other, own];
    return key === undefined && share > 0 && share < 1 ? [own, other] : [own];
  }

  #among(
    all: readonly Peer[],
    side: Side,
    tried: Tried,
    key: string | undefined,
    now: number,
  ): Peer | undefined {
    if (!hasUntried(all, tried)) return undefined;
    let candidates = this.#sound(all);
    if (candidates !== all) {
      if (hasUntried(candidates, tried)) {
        const trial = this.#trial(all, tried, now);
        if (trial) return trial;
      } else candidates = all;
    }
    const placement = this.#placements[side];
    // A retry does not prefer instances in this zone or on this machine, because the zone may have caused the failure.
    return this.#nearness && tried === undefined
      ? this.#nearness[side]!.pick(candidates, placement, Math.random, now)
      : (placement.pick(candidates, key, Math.random, tried) as Peer);
  }

  #sound(all: readonly Peer[]): readonly Peer[] {
    const { health } = this.#runtime;
    return health.wary ? health.sound(all, this.#capability) : all;
  }

  #trial(all: readonly Peer[], tried: Tried, now: number): Peer | undefined {
    return this.#runtime.health.trial(all, this.#capability, this.#work === "call", now, tried);
  }

  #countCrossing({ place }: Peer): void {
    const zone = place?.zone;
    if (typeof zone !== "string" || zone === this.#zone) return;
    let cell = (this.#crossings ??= new Map<string, Cell>()).get(zone);
    if (cell === undefined) {
      const labels = { agent: this.#agent, from_zone: this.#zone!, to_zone: zone };
      cell = this.#runtime.metrics.crossZone.with(labels);
      this.#crossings.set(zone, cell);
    }
    cell.value++;
  }
}

function sideOf(canary: Canary, key: string | undefined): Side {
  return canaryTakes(canary, key, Math.random) ? 1 : 0;
}

function hasUntried(peers: readonly Peer[], tried: Tried): boolean {
  return tried === undefined ? peers.length > 0 : peers.some((peer) => !tried.has(peer));
}
