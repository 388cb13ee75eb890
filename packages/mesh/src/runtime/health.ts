import { ERROR_CODES, Leeway, conductOf, type ErrorCode } from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import type { Directory, InstanceInfo, Peer } from "./directory.ts";
import { CapabilityBreakers } from "./capability-breakers.ts";
import type { Logger } from "../base/log.ts";
import type { Metrics } from "../base/metrics/metrics.ts";

/** The outcome of a call: an error code, or a valid answer that took the usual time ("ok") or longer ("slow"). */
export type CallOutcome = ErrorCode | "ok" | "slow";

/** A candidate list, split into healthy and avoided instances. */
interface Narrowed {
  version: number;
  readonly sound: readonly Peer[];
  readonly avoided: readonly Peer[];
  /** The round-robin index into the avoided instances, at which the search for one to probe with a trial call continues. */
  turn: number;
}

const TRIAL_LOOKS = 8; // avoided instances examined per call; bounded because a whole zone may be avoided

/**
 * Tracks the instances that this process's calls and tasks avoid, because they fail a capability or are slower than others. The evidence is
 * this process's own calls and the instances' reports. While no instance fails, a successful call needs no lookup.
 */
export class Health {
  readonly #directory: Directory;
  readonly #metrics: Metrics;
  readonly #log: Logger;
  /** The instances that are avoided for at least one capability. */
  readonly #avoided = new Set<Peer>();
  /** Increases whenever an instance starts or stops being avoided. */
  #version = 0;
  readonly #narrowed = new WeakMap<readonly Peer[], Narrowed>();
  readonly #leeways = new Map<string, Leeway>();

  constructor(directory: Directory, metrics: Metrics, log: Logger) {
    this.#directory = directory;
    this.#metrics = metrics;
    this.#log = log;
    directory.watch(({ type, instance }) => {
      if (type === "left") {
        for (const peer of this.#avoided) {
          if (peer.id === instance.instance) this.#avoided.delete(peer);
        }
        return;
      }
      const peer = directory.get(instance.instance);
      if (peer && (instance.failing || peer.suspicions)) this.#applyReport(peer, instance);
    });
  }

  /** True if any instance is avoided. If it is false, callers can skip {@link sound}. */
  get wary(): boolean {
    return this.#avoided.size > 0;
  }

  /** A capability's usual latency, shared by all its clients. From the first use on, its failing instances are avoided. */
  leeway(agent: string, capability: string): Leeway {
    const name = `${agent}.${capability}`;
    let leeway = this.#leeways.get(name);
    if (leeway === undefined) {
      leeway = new Leeway();
      this.#leeways.set(name, leeway);
      for (const peer of this.#directory.candidates(agent, capability))
        this.#applyReport(peer, peer.info);
    }
    return leeway;
  }

  /** Feeds a call's outcome to the instance's circuit breakers. A success matters only if the instance has failed or been slow before. */
  note(peer: Peer, capability: string, outcome: CallOutcome, startedMs: number): void {
    const conduct = outcome === "ok" || outcome === "slow" ? "sound" : conductOf(outcome);
    if (conduct === "neutral") return;
    const failed = conduct === "fault";
    if (peer.suspicions?.get(capability) === undefined && !failed && outcome !== "slow") return;
    const breakers = breakersOf(peer, capability);
    const now = nowMs();
    if (failed) breakers.why = outcome;
    else if (outcome === "slow" && !breakers.faults.open) breakers.why = outcome;
    const changed = breakers.faults.note(failed, startedMs, now);
    const paced = !failed && breakers.pace.note(outcome === "slow", startedMs, now);
    if (changed || paced) this.#judged(peer, capability, breakers);
    else if (breakers.dispelled) forget(peer, capability);
  }

  /** The candidates that are not avoided, possibly none. An unchanged result is the same array, as placements require. */
  sound(candidates: readonly Peer[], capability: string): readonly Peer[] {
    return this.#narrow(candidates, capability).sound;
  }

  /**
   * Returns an avoided candidate that is due for a trial call, if there is one.
   * @param dear true if the call cannot be retried elsewhere after a failure
   * @param tried the instances that have already had this call
   */
  trial(
    candidates: readonly Peer[],
    capability: string,
    dear: boolean,
    now: number,
    tried: ReadonlySet<Peer> | undefined,
  ): Peer | undefined {
    const narrowed = this.#narrow(candidates, capability);
    const { avoided } = narrowed;
    for (let left = Math.min(avoided.length, TRIAL_LOOKS); left > 0; left--) {
      const peer = avoided[narrowed.turn++ % avoided.length]!;
      if (!tried?.has(peer) && peer.suspicions?.get(capability)?.tryNow(now, dear)) return peer;
    }
    return undefined;
  }

  #narrow(candidates: readonly Peer[], capability: string): Narrowed {
    const version = this.#version;
    let known = this.#narrowed.get(candidates);
    if (known?.version === version) return known;
    const grave = (peer: Peer): boolean => peer.suspicions?.get(capability)?.grave === true;
    const avoided = candidates.filter(grave);
    if (known?.avoided.length !== avoided.length || !known.avoided.every(grave)) {
      const sound = avoided.length === 0 ? candidates : candidates.filter((peer) => !grave(peer));
      known = { version, sound, avoided, turn: 0 };
      this.#narrowed.set(candidates, known);
    }
    known.version = version;
    return known;
  }

  /** Applies the failures that an instance reports in its registry record, once per change. */
  #applyReport(peer: Peer, { agent, capabilities, failing = {} }: InstanceInfo): void {
    const now = nowMs();
    for (const capability of capabilities) {
      const code = Object.hasOwn(failing, capability) ? failing[capability]?.code : undefined;
      if (code === undefined || !this.#leeways.has(`${agent}.${capability}`)) continue;
      const breakers = breakersOf(peer, capability);
      if (breakers.selfReported) continue;
      breakers.selfReported = true;
      if (breakers.faults.open) continue;
      breakers.why = Object.hasOwn(ERROR_CODES, code) ? code : "AGENT_FAILED"; // a newer version may send unknown codes
      breakers.faults.trip(now);
      this.#judged(peer, capability, breakers);
    }
    for (const [capability, breakers] of peer.suspicions ?? []) {
      if (!breakers.selfReported || Object.hasOwn(failing, capability)) continue;
      breakers.selfReported = false;
      if (!breakers.faults.open) continue;
      breakers.faults.close(now);
      this.#judged(peer, capability, breakers);
    }
  }

  #judged(peer: Peer, capability: string, breakers: CapabilityBreakers): void {
    const { grave, why } = breakers;
    if (grave === breakers.heeded) return;
    breakers.heeded = grave;
    this.#version++;
    const { agent, instance } = peer.info;
    const about = { agent, capability, instance, why };
    if (grave) {
      this.#avoided.add(peer);
      this.#metrics.avoided.with({ agent, capability, reason: why }).value++;
      this.#log.warn(
        about,
        `an instance is avoided: ${instance}, for ${agent}.${capability} (${why})`,
      );
      return;
    }
    if (![...peer.suspicions!.values()].some(({ heeded }) => heeded)) this.#avoided.delete(peer);
    this.#log.info(
      about,
      `an instance is no longer avoided: ${instance}, for ${agent}.${capability}`,
    );
  }
}

function breakersOf(peer: Peer, capability: string): CapabilityBreakers {
  const suspicions = (peer.suspicions ??= new Map<string, CapabilityBreakers>());
  return suspicions.getOrInsertComputed(capability, () => new CapabilityBreakers());
}

function forget(peer: Peer, capability: string): void {
  peer.suspicions?.delete(capability);
  if (peer.suspicions?.size === 0) peer.suspicions = undefined;
}
