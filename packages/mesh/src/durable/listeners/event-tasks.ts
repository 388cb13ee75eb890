import { hash } from "node:crypto";
import {
  DEFAULT_TENANT,
  KINDS,
  encodePayload,
  resolveDurability,
  toMeshError,
  ulidToTraceparent,
  validate,
  type Envelope,
  type ResolvedDurability,
} from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import { eventTaskId } from "../../base/event-task-id.ts";
import { keyOfEvent, readStored } from "../../messaging/topics/read-stored.ts";
import type { HandledEvent } from "../../messaging/calls/listener-context.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import type { Kept } from "../../transport/connection/guard.ts";
import type { Outgoing } from "../../transport/jetstream/jetstream.ts";
import {
  isLargeLane,
  laneTenant,
  largeLane,
  type LanePriority,
  type TaskLane,
} from "../../transport/stores/task-lane.ts";
import { taskWithInput } from "../tasks/large-values.ts";
import { EVENT, RECHECK, UNREADABLE } from "../tasks/message.ts";
import { openLane } from "../tasks/open-lane.ts";
import { OWN_LANE, TaskPlacement } from "../tasks/placement.ts";
import { tenantOfTask } from "../tasks/tenant.ts";
import { typeWithUnknownFields } from "../tasks/unknown-fields.ts";
import { listeningHosts, type ListenerSubscription } from "./subscription.ts";

/** A stored message, decoded as far as possible. */
interface Decoded {
  readonly envelope?: Envelope;
  readonly value?: unknown;
  readonly key: string;
  /** The reason why the message has no value or no key. */
  readonly problem?: string;
}

const MAX_TEXT = 255; // limits the texts in a task's headers

/** True for the key of an event that does not parse. Such an event has a key of its own, so it neither waits nor holds anything up. */
export function isMalformed(key: number): boolean {
  return key < 0;
}

/** Finds the keys of a subscription's events, and builds their tasks. */
export class EventTasks {
  readonly #subscription: ListenerSubscription;
  readonly #placement: TaskPlacement;
  readonly #durability: ResolvedDurability;

  constructor(subscription: ListenerSubscription) {
    const { contract, capability } = subscription;
    this.#subscription = subscription;
    this.#durability = resolveDurability(contract.capabilities[capability]!.durable!);
    this.#placement = new TaskPlacement(subscription.tasks.runtime);
  }

  /** Hashes an event's key. Two keys with the same hash merely wait for each other. */
  keyOf(message: Kept): number {
    const { value, key, problem } = this.#decode(message);
    // During a deploy another host may accept an event that this schema refuses, so the event keeps its place in the order.
    if (problem !== undefined || (!this.#accepts(value) && this.#hostsAgree()))
      return -message.sequence;
    return hash("sha256", key, "buffer").readUIntBE(0, 6);
  }

  /**
   * Builds the task of an event, and stores its input if that is large. The host that takes the task validates the input.
   * @param terms `recheck` makes that host look for a recorded result and effects first
   */
  async build(
    message: Kept,
    terms: { readonly key: number; readonly epoch: string; readonly recheck: boolean },
  ): Promise<Outgoing & { readonly id: string }> {
    const { contract, capability, name, on, tasks } = this.#subscription;
    const { runtime } = tasks;
    const { sequence, storedAt } = message;
    const { envelope, value, key, problem } = this.#decode(message);
    const id = eventTaskId(`${name} ${terms.epoch} ${sequence} ${storedAt}`);
    // The task names the publisher as its sender. This host's signature must not vouch for a sender that the event has not proven.
    const isNamed = envelope && (envelope.principal !== undefined || !runtime.trust);
    const fields = {
      kind: KINDS.task_delegation,
      id,
      sender: isNamed ? envelope.sender : "",
      recipient: contract.name,
      name: capability,
      sentAt: nowUs(),
      parents: envelope && [envelope.id],
      trace: envelope && (envelope.trace ?? ulidToTraceparent(envelope.id)),
      lineage: envelope?.lineage,
      // A listener may ignore fields, unless a deploy is under way and another host may know them.
      contentType: this.#hostsAgree() ? typeWithUnknownFields(on.topic.schema, value) : undefined,
      seq: 1,
    };
    const input = envelope?.payload ?? encodePayload(message.data);
    const { bytes, blob } = taskWithInput(
      tasks,
      { id, name, key: undefined },
      input,
      (payload) => envelopeBytes({ ...fields, payload }),
      tasks.store.capacity / 4, // a sized queue would never take a much larger task
    );
    await blob?.keep();
    const priority = isMalformed(terms.key) ? "high" : "normal";
    const lane = await this.#lane(blob ? largeLane(priority) : priority, key, envelope);
    const event: HandledEvent = {
      id: (message.header("Nats-Msg-Id") || (envelope?.id ?? id)).slice(0, MAX_TEXT),
      key: key.slice(0, MAX_TEXT),
      sequence,
      storedAt,
    };
    const headers = {
      [EVENT]: JSON.stringify(event),
      ...(problem !== undefined && { [UNREADABLE]: problem }),
      ...(terms.recheck && { [RECHECK]: "1" }),
    };
    const subject = runtime.subjects.task(lane.agent, capability, lane.priority, lane.tenant, id);
    return { id, subject, data: bytes, headers };
  }

  close(): void {
    this.#placement.close();
  }

  /** Opens the queue for an event's task: its tenant's if the contract limits tenants, or a canary's, or else the shared one. */
  async #lane(priority: LanePriority, key: string, event?: Envelope): Promise<TaskLane> {
    const { contract, capability, tasks } = this.#subscription;
    const durability = this.#durability;
    const lane = { agent: contract.name, capability, priority, tenant: DEFAULT_TENANT };
    const tenant =
      durability.tenantConcurrency < Infinity && event && tenantOfTask(event, DEFAULT_TENANT);
    const canary = this.#placement.pickForShare(contract, capability, key);
    if (tenant) lane.tenant = laneTenant(lane, tenant);
    else if (canary) lane.tenant = OWN_LANE + canary.id;
    if (tenant || canary || isLargeLane(priority)) await openLane(tasks, lane, durability);
    return lane;
  }

  #decode(message: Kept): Decoded {
    const { topic } = this.#subscription.on;
    let read: Pick<Decoded, "envelope" | "value"> = {};
    try {
      const envelope = readStored(topic, message);
      read = { envelope, value: envelope.value };
      return { ...read, key: keyOfEvent(topic, message, read.value, envelope) };
    } catch (error) {
      // The schema explains an invalid value better than the key function's exception does.
      if (read.envelope && !this.#accepts(read.value)) return { ...read, key: "" };
      const text = `Event ${message.sequence} of ${topic.name} cannot be read: ${toMeshError(error).message}`;
      return { ...read, key: "", problem: text.replaceAll(/\s+/g, " ").slice(0, MAX_TEXT) };
    }
  }

  #accepts(value: unknown): boolean {
    try {
      return validate(this.#subscription.on.topic.schema, value).success;
    } catch {
      return false; // a refinement or a transform has thrown
    }
  }

  /** True if all hosts have the same schema of the topic. */
  #hostsAgree(): boolean {
    const { contract, capability, on, tasks } = this.#subscription;
    const hosts = listeningHosts(tasks.runtime, contract.name, capability, on.topic.name);
    return new Set(hosts.map(({ info }) => info.listens![capability]!.schema)).size <= 1;
  }
}
