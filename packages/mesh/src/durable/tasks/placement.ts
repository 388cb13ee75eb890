import {
  DEFAULT_TENANT,
  namedTenant,
  readLineage,
  unescapeKey,
  type Agent,
  type Envelope,
  type PlacementSpec,
  type Subjects,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { InstanceChoice } from "../../messaging/calls/instance-choice.ts";
import { sendTaskControl } from "../../runtime/control/control-message.ts";
import type { Peer } from "../../runtime/directory.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import type { TaskAddress } from "../../transport/tasks/task-lane.ts";

interface Placed {
  readonly peer: Peer;
  readonly sentMs: number;
}

const RECORD_MS = 10_000; // after this time, a lost instance has left the directory of every process
const MAX_PLACED = 65_536; // beyond this many tracked tasks, the oldest counts as done

/** The prefix that names an instance's own task queue, in the tenant position of a subject. An escaped tenant name never contains `@`. */
export const OWN_LANE = "@";

/**
 * Assigns tasks to instances, for submitters that do not use `pull` placement. Tracks each instance's outstanding tasks and latency. When
 * an instance is lost, notifies the agent's other hosts, which then take over the tasks on its lane.
 */
export class TaskPlacement {
  readonly #runtime: Runtime;
  readonly #choices = new Map<string, InstanceChoice>();
  readonly #placed = new Map<string, Placed>();
  /** Instances that were lost with tasks in their own queues, and until when newly joined hosts may still see them as alive. */
  readonly #lost = new Map<string, { readonly agent: string; readonly untilMs: number }>();
  readonly #stop: () => void;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.#stop = runtime.directory.watch(({ type, instance }) => {
      if (type === "left") this.#gone(instance.agent, instance.instance);
      else if (type === "joined") this.#joined(instance.agent, instance.instance);
    });
  }

  /** Chooses an instance for a task. Returns undefined if there is none, and the task then goes to the shared lane. */
  pick(
    contract: Agent,
    capability: string,
    spec: PlacementSpec,
    key: string | undefined,
  ): Peer | undefined {
    const runtime = this.#runtime;
    const name = `${contract.name}.${capability}.${JSON.stringify(spec)}`;
    let choice = this.#choices.get(name);
    if (choice === undefined) {
      choice = new InstanceChoice(runtime, contract.name, capability, spec, "task");
      this.#choices.set(name, choice);
      runtime.health.leeway(contract.name, capability); // starts tracking the health of the capability's instances
    }
    return choice.choose(undefined, key, nowMs());
  }

  /**
   * Picks an instance for a `pull` task during a canary rollout, if the task falls to the version with the smaller share. That version does
   * not pull from the shared queue, so the submitter must assign its tasks.
   */
  pickForShare(contract: Agent, capability: string, key: string | undefined): Peer | undefined {
    const { canaries } = this.#runtime;
    if (canaries.of(contract.name) === undefined) return undefined;
    const peer = this.pick(contract, capability, "leastOutstanding", key);
    return peer && !canaries.pulls(peer.info, capability) ? peer : undefined;
  }

  /** Tracks a task placed on an instance. If the instance is silent for `silentMs`, other hosts take over its lane. */
  add(id: string, peer: Peer, silentMs: number): void {
    if (this.#placed.size >= MAX_PLACED) {
      const [oldest] = this.#placed.keys();
      if (oldest !== undefined) this.remove(oldest);
    }
    this.#placed.set(id, { peer, sentMs: nowMs() });
    peer.outstanding++;
    this.#runtime.liveness.watch(peer.id, silentMs);
  }

  /** Stops tracking a task that has ended or was not stored. */
  remove(id: string, result?: Envelope): void {
    const placed = this.#placed.get(id);
    if (placed === undefined) return;
    this.#placed.delete(id);
    const { peer, sentMs } = placed;
    peer.outstanding--;
    this.#runtime.liveness.unwatch(peer.id);
    const now = nowMs();
    if (result) peer.observe(now - sentMs, Math.max(result.load, peer.outstanding), now);
  }

  close(): void {
    this.#stop();
    for (const id of this.#placed.keys()) this.remove(id);
  }

  #gone(agent: string, instance: string): void {
    const lost = [...this.#placed].filter(([, { peer }]) => peer.id === instance);
    if (lost.length === 0) return;
    for (const [id] of lost) this.remove(id);
    this.#lost.set(instance, { agent, untilMs: nowMs() + RECORD_MS });
    this.#announceLost(agent, instance);
  }

  /** Handles a joining instance: tells a new host which instances are lost, or forgets a lost instance that has returned. */
  #joined(agent: string, instance: string): void {
    if (this.#lost.delete(instance)) return;
    for (const [lost, about] of this.#lost) {
      if (nowMs() > about.untilMs) this.#lost.delete(lost);
      else if (about.agent === agent) this.#announceLost(agent, lost);
    }
  }

  #announceLost(agent: string, instance: string): void {
    const runtime = this.#runtime;
    if (runtime.link.connected) sendTaskControl(runtime, "lost", newId(), { agent, instance });
  }
}

/**
 * The subject on which an unfinished task is queued again. A task leaves the lane of its instance,
 * which may be gone by then.
 * @param placed the lane of another instance that should get the task
 */
export function requeueSubject(subjects: Subjects, address: TaskAddress, placed?: string): string {
  const { agent, capability, priority, tenant, id } = address;
  const shared = tenant.startsWith(OWN_LANE) ? DEFAULT_TENANT : tenant;
  return subjects.task(agent, capability, priority, placed ?? shared, id);
}

/**
 * Returns a task's tenant, or undefined if it has none. Tasks from earlier releases name their tenant only in the subject.
 * @param lane the tenant token in the task's subject
 */
export function tenantOfTask({ lineage }: Envelope, lane: string): string | undefined {
  const inherited = typeof lineage === "object" ? readLineage(lineage).tenant : undefined;
  if (inherited !== undefined || lane.startsWith(OWN_LANE)) return inherited;
  return namedTenant(unescapeKey(lane) ?? lane);
}
