import { isMeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { refusedAmong } from "../../transport/connection/permission-probe.ts";
import { ask } from "../control/control-request.ts";
import type { InstanceInfo } from "../directory.ts";
import type { AwaitedProcess, Liveness, Runtime } from "../runtime.ts";
import type { InstanceReport } from "./instance-report.ts";
import { registryKey } from "./record.ts";

const PERIOD_MS = 200; // interval between liveness probes
const SUSPECTED_MS = 10_000; // the lifetime of a registry record that is not renewed
const DESCRIBE_MS = 2_000;
const RECONNECT_MS = 5_000; // processes try to reconnect every 250 to 500 ms and then register again
const STOPPING_MS = 250; // a stopping broker closes its connections one by one
const CHECK_EVERY_MS = 1_000;
const CHECK_MS = 500;
const CHECK_AGAIN_MS = 250; // in a cluster, a new subscription takes a moment to propagate
const PING_PERIOD = 1 / 6; // ping interval, as a fraction of the allowed silence
const PING_PATIENCE = 2 / 3; // ping timeout, as a fraction of the allowed silence
const LATE_MS = 200; // a timeout that fires later than this shows that this process was busy, not that the peer was silent
/**
 * The wait before a dead process's work is taken over, so that all successors have heard of the death, and callers have found its
 * partitions vacant.
 */
const DEATH_SPREAD_MS = 50;
const DEAD_KEPT_MS = 600_000; // until all threads that name the instance as their executor have long been taken over
const NOTHING = new Uint8Array(0);

/** An instance that is executing work for this process. */
interface Watched {
  users: number;
  readonly timer: NodeJS.Timeout;
  asking: boolean;
}

interface Suspect {
  readonly info: InstanceInfo;
  readonly untilMs: number;
  asking: boolean;
}

/**
 * Detects dead instances and removes them from the directory. The broker knows at once when a process dies, and answers an empty probe to
 * its subject with "no responders". A hung process keeps its connection, so it is pinged directly.
 *
 * With a single broker, an instance without a subscription is dead, unless the broker is stopping and will close this connection next. In a
 * cluster it is only suspected: if its broker has died, it reconnects to another within a second, but cannot announce that while the
 * registry has no leader. So it is asked directly until it answers or the suspicion expires.
 *
 * A missing connection is enough to send calls elsewhere, but not to repeat paid work: the process may be reconnecting. Only an
 * instance whose lifeline the kernel has closed is certainly dead (`lifelines.ts`), and its leases are not waited for.
 */
export class FailureDetector implements Liveness {
  readonly #runtime: Runtime;
  readonly #expel: (instance: string) => void;
  readonly #followed: (() => Iterable<AwaitedProcess>)[] = [() => this.#awaitedInstances()];
  /**
   * The instances that this process was waiting for in the previous period. A pause or a reconnection clears it. Otherwise a probe could
   * overtake the first new call, and report it as lost although it was never delivered.
   */
  #awaited = new Set<string>();
  /** The reply subject of each open probe, by the probed subject. */
  readonly #questions = new Map<string, string>();
  readonly #watched = new Map<string, Watched>();
  readonly #suspects = new Map<string, Suspect>();
  /** For each agent, until when a missing instance may be explained by the only broker shutting down, and not by a death. */
  readonly #unknownUntilMs = new Map<string, number>();
  readonly #checked = new Set<string>();
  /**
   * The instances that have certainly died. Keyed by registry key, because a host may report deaths only under the agents that it hosts.
   */
  readonly #dead = new Map<string, { agent: string; instance: string; hasSpread: boolean }>();
  readonly #deathListeners = new Set<(agent: string) => void>();
  readonly #timer: NodeJS.Timeout;
  #reconnectedUntilMs = -Infinity;
  #outdatedUntilMs = -Infinity;

  /** @param expel removes a dead instance from the registry */
  constructor(runtime: Runtime, expel: (instance: string) => void) {
    this.#runtime = runtime;
    this.#expel = expel;
    this.#timer = setInterval(() => this.#tick(), PERIOD_MS).unref();
  }

  follow(awaited: () => Iterable<AwaitedProcess>): void {
    this.#followed.push(awaited);
  }

  watch(instance: string, silentMs: number): void {
    const known = this.#watched.get(instance);
    if (known) {
      known.users++;
      return;
    }
    const ping = (): void => void this.#pingWatched(instance, silentMs * PING_PATIENCE);
    const timer = setInterval(ping, silentMs * PING_PERIOD).unref();
    this.#watched.set(instance, { users: 1, timer, asking: false });
  }

  unwatch(instance: string): void {
    const known = this.#watched.get(instance);
    if (known === undefined || --known.users > 0) return;
    clearInterval(known.timer);
    this.#watched.delete(instance);
  }

  check(instance: string): void {
    if (this.#checked.has(instance) || nowMs() < this.#reconnectedUntilMs) return;
    this.#checked.add(instance);
    setTimeout(() => this.#checked.delete(instance), CHECK_EVERY_MS).unref();
    const expel = (): void => this.#expel(instance);
    const again = (): void => {
      setTimeout(() => this.#askOnce(instance, expel), CHECK_AGAIN_MS).unref();
    };
    this.#askOnce(instance, this.#runtime.link.clustered ? again : expel);
  }

  suspect(instance: string): void {
    this.#remove(instance, this.#runtime.link.clustered);
  }

  /** Whether an instance answers in time. Undefined if this process cannot judge, because it is disconnected or was busy. */
  async ping(instance: string, patienceMs: number): Promise<boolean | undefined> {
    if (!this.#runtime.link.connected) return undefined;
    const began = nowMs();
    try {
      await ask(this.#runtime, instance, "ping", patienceMs);
      return true;
    } catch (error) {
      const silent = isMeshError(error, "TIMEOUT") && nowMs() - began < patienceMs + LATE_MS;
      return silent || isMeshError(error, "NO_AGENT") ? false : undefined;
    }
  }

  /** Whether the broker permits this process to ping an instance. Undefined while disconnected. */
  async mayPing(instance: string): Promise<boolean | undefined> {
    const { link, subjects } = this.#runtime;
    if (!link.connected) return undefined;
    const refused = await refusedAmong(link, [subjects.control(instance)]);
    return link.connected ? refused.size === 0 : undefined;
  }

  /** Clears the suspicion of an instance that has announced its presence or departure. */
  clearSuspicion(instance: string): void {
    this.#suspects.delete(instance);
  }

  /** The process of an instance is certainly gone. Returns false if that was known already. */
  died(agent: string, instance: string): boolean {
    const death = { agent, instance, hasSpread: false };
    const key = registryKey(death);
    if (this.#dead.has(key)) return false;
    this.#dead.set(key, death);
    this.#suspects.delete(instance);
    this.#runtime.directory.remove(instance);
    this.#findOrphanedCommands(agent);
    setTimeout(() => {
      death.hasSpread = true;
      for (const listener of this.#deathListeners) listener(agent);
    }, DEATH_SPREAD_MS).unref();
    setTimeout(() => this.#dead.delete(key), DEAD_KEPT_MS).unref();
    return true;
  }

  deadOf(agent: string): string[] {
    const dead = [...this.#dead.values()].filter((one) => one.agent === agent && one.hasSpread);
    return dead.map(({ instance }) => instance);
  }

  isDead(agent: string, instance: string): boolean {
    return this.#dead.has(registryKey({ agent, instance }));
  }

  onDeath(listener: (agent: string) => void): () => void {
    this.#deathListeners.add(listener);
    return () => this.#deathListeners.delete(listener);
  }

  returnsUntilMs(agent: string): number {
    const unknownUntilMs = this.#unknownUntilMs.get(agent) ?? -Infinity;
    let latest = Math.max(this.#reconnectedUntilMs, this.#outdatedUntilMs, unknownUntilMs);
    for (const { info, untilMs } of this.#suspects.values()) {
      if (info.agent === agent) latest = Math.max(latest, untilMs);
    }
    return latest;
  }

  /** After a reconnection, allows time for all other instances to reconnect too. */
  connectionRestored(): void {
    this.#reconnectedUntilMs = nowMs() + RECONNECT_MS;
    this.#awaited.clear();
  }

  /** After a pause of this process, allows time to learn of instances that joined during the pause. */
  stoodStill(): void {
    this.#outdatedUntilMs = nowMs() + RECONNECT_MS;
    this.#awaited.clear();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #remove(instance: string, mayReturn: boolean): void {
    const { directory } = this.#runtime;
    const peer = directory.get(instance);
    if (peer === undefined) return;
    // Record this before the removal, because the directory's listeners ask whether the instance may return.
    if (mayReturn) {
      const untilMs = nowMs() + SUSPECTED_MS;
      this.#suspects.set(instance, { info: peer.info, untilMs, asking: false });
    } else this.#unknownUntilMs.set(peer.info.agent, nowMs() + STOPPING_MS);
    directory.remove(instance);
  }

  #tick(): void {
    if (!this.#runtime.link.connected) return;
    this.#askBroker(new Map(this.#followed.flatMap((awaited) => [...awaited()])));
    const now = nowMs();
    for (const [agent, untilMs] of this.#unknownUntilMs) {
      if (untilMs <= now) this.#unknownUntilMs.delete(agent);
    }
    for (const [instance, suspect] of this.#suspects) {
      if (suspect.untilMs <= now) this.#suspects.delete(instance);
      else if (!suspect.asking) void this.#askSuspect(instance, suspect);
    }
  }

  /** The instances that this process has been waiting for during a whole period, whether or not they are in the registry. */
  *#awaitedInstances(): Iterable<AwaitedProcess> {
    const { inbox, subjects } = this.#runtime;
    const before = this.#awaited;
    this.#awaited = inbox.targets();
    for (const instance of this.#watched.keys()) this.#awaited.add(instance);
    for (const instance of this.#awaited) {
      if (!before.has(instance)) continue;
      yield [
        subjects.control(instance),
        () => {
          this.suspect(instance);
          inbox.instanceGone(instance);
        },
      ];
    }
  }

  /** Probes each awaited subject. No answer means that the process is alive, and the probe repeats while the subject is awaited. */
  #askBroker(awaited: Map<string, () => void>): void {
    const { inbox, link } = this.#runtime;
    for (const [subject, reply] of this.#questions) {
      if (awaited.has(subject)) continue;
      inbox.forgetProbe(reply);
      this.#questions.delete(subject);
    }
    for (const [subject, gone] of awaited) {
      const reply =
        this.#questions.get(subject) ??
        inbox.probe(() => {
          this.#questions.delete(subject);
          gone();
        });
      this.#questions.set(subject, reply);
      link.publish(subject, NOTHING, reply);
    }
  }

  /** Probes each partition with a pending command for a lost owner, because a caller does not know which instance owns a partition. */
  #findOrphanedCommands(entity: string): void {
    const { inbox, link, subjects } = this.#runtime;
    for (const target of inbox.targets()) {
      if (!target.startsWith(`${entity}.`)) continue;
      const reply = inbox.probe(() => inbox.ownerDied(target));
      link.publish(subjects.control(target), NOTHING, reply);
      setTimeout(() => inbox.forgetProbe(reply), CHECK_MS).unref();
    }
  }

  #askOnce(instance: string, gone: () => void): void {
    const { directory, inbox, link, subjects } = this.#runtime;
    if (directory.get(instance) === undefined) return;
    const reply = inbox.probe(gone);
    link.publish(subjects.control(instance), NOTHING, reply);
    setTimeout(() => inbox.forgetProbe(reply), CHECK_MS).unref();
  }

  async #pingWatched(instance: string, patienceMs: number): Promise<void> {
    const watched = this.#watched.get(instance);
    if (watched === undefined || watched.asking) return;
    watched.asking = true;
    const answered = await this.ping(instance, patienceMs);
    watched.asking = false;
    // The instance may only be busy. It then returns with its first answer, and calls without another instance wait for it.
    if (answered === false && this.#watched.has(instance)) this.#remove(instance, true);
  }

  async #askSuspect(instance: string, suspect: Suspect): Promise<void> {
    suspect.asking = true;
    try {
      const report = (await ask(
        this.#runtime,
        instance,
        "describe",
        DESCRIBE_MS,
      )) as InstanceReport;
      if (!report.draining && this.#suspects.delete(instance)) {
        this.#runtime.directory.put(suspect.info);
      }
    } catch (error) {
      // The instance is not back yet. Ask again later, unless a single broker reports no responders.
      const dead = isMeshError(error, "NO_AGENT") && !this.#runtime.link.clustered;
      if (dead) this.#suspects.delete(instance);
    } finally {
      suspect.asking = false;
    }
  }
}
