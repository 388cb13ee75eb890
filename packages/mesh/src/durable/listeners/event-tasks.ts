import {
  DEFAULT_TENANT,
  KINDS,
  encodePayload,
  fillDefaults,
  isSampled,
  ulidToTraceparent,
  typeWithUnknownFields,
  type Envelope,
  type ResolvedDurability,
} from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import { eventTaskId } from "../../base/event-task-id.ts";
import type { HandledEvent } from "../../messaging/calls/listener-context.ts";
import { isWorthPacking } from "../../runtime/sends/packed-events.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import type { Outgoing } from "../../transport/jetstream/jetstream.ts";
import {
  isLargeLane,
  laneTenant,
  largeLane,
  type LanePriority,
  type TaskLane,
} from "../../transport/tasks/task-lane.ts";
import { taskWithInput } from "../tasks/large-values.ts";
import {
  DEBOUNCED,
  EVENT,
  HEADER_ROOM,
  LINKS,
  RECHECK,
  TURN,
  UNREADABLE,
  VERBATIM,
} from "../tasks/message.ts";
import { openLane } from "../tasks/open-lane.ts";
import { OWN_LANE, TaskPlacement, tenantOfTask } from "../tasks/placement.ts";
import { MAX_TEXT, isMalformed, type EventReader, type ReadEvent } from "./event-reader.ts";
import { durabilityOf, type ListenerSubscription } from "./subscription.ts";
import { isTraceparent } from "../../base/traceparent.ts";
import { taskLineage } from "./task-lineage.ts";

/** The events of one task, in order. */
export interface Group {
  readonly events: readonly ReadEvent[];
  /** True if the task's input is an array. */
  readonly isGathered?: boolean;
  /** True if no host has to debounce the task. */
  readonly isDebounced?: boolean;
}

/** The id of the task that begins with an event. @param name the subscription's */
export function taskIdOf(name: string, epoch: string, sequence: number, storedAt: number): string {
  return eventTaskId(`${name} ${epoch} ${sequence} ${storedAt}`);
}

/** The traceparent of an event, if its trace is recorded. */
export function recordedTrace({ envelope }: ReadEvent): string[] {
  const trace = envelope?.trace;
  return isTraceparent(trace) && isSampled(trace) ? [trace.slice(0, 55)] : [];
}

/** Builds the tasks of a subscription's events. */
export class EventTasks {
  readonly #subscription: ListenerSubscription;
  readonly #reader: EventReader;
  readonly #placement: TaskPlacement;
  readonly #durability: ResolvedDurability;

  constructor(subscription: ListenerSubscription, reader: EventReader) {
    this.#subscription = subscription;
    this.#reader = reader;
    this.#durability = durabilityOf(subscription);
    this.#placement = new TaskPlacement(subscription.tasks.runtime);
  }

  /**
   * Builds the task of some events, and stores its input if that is large. The host that takes the task validates the input.
   * @param terms `recheck` makes that host look for a recorded result and effects first
   */
  async build(
    { events, isGathered, isDebounced }: Group,
    terms: { readonly key: number; readonly epoch: string; readonly recheck: boolean },
  ): Promise<Outgoing & { readonly id: string }> {
    const { contract, capability, name, on, tasks } = this.#subscription;
    const { runtime } = tasks;
    const { message, envelope, key = "", problem } = events[0]!;
    const { sequence, storedAt } = message;
    const value = isGathered ? events.map((one) => one.value) : events[0]!.value;
    const schema = isGathered ? contract.capabilities[capability]!.input : on.topic.schema;
    const id = taskIdOf(name, terms.epoch, sequence, storedAt);
    // The task names the publisher as its sender. This host's signature must not vouch for a sender that the event has not proven.
    const isNamed = envelope && (envelope.principal !== undefined || !runtime.trust);
    const links = isGathered ? events.flatMap(recordedTrace) : [];
    const externalIds = events.map((one) => one.externalId).filter((one) => one !== undefined);
    const trace = envelope && (links[0] ?? envelope.trace ?? ulidToTraceparent(envelope.id));
    const lineage = taskLineage(this.#subscription, id, events);
    // A listener may ignore fields, unless a deploy is under way and another host may know them.
    const type = this.#reader.hostsAgree() ? typeWithUnknownFields(schema, value) : undefined;
    const fields = (payload: Uint8Array) => ({
      kind: KINDS.task_delegation,
      id,
      sender: isNamed ? envelope.sender : "",
      recipient: contract.name,
      name: capability,
      sentAt: nowUs(),
      parents: envelope && [envelope.id],
      trace,
      lineage,
      contentType: type,
      seq: 1,
      payload,
    });
    const event: HandledEvent = {
      id: events[0]!.id || id,
      key: key.slice(0, MAX_TEXT),
      sequence,
      storedAt,
      ...(isGathered && { ids: events.map((one) => one.id) }),
      ...(externalIds.length > 0 && { externalIds }),
    };
    const described = JSON.stringify(event);
    // Another program stores no defaults. Adding them here gives all attempts the same ones.
    const anew = isGathered
      ? events.map(({ value: own }) => fillDefaults(on.topic.schema, own)?.value ?? own)
      : fillDefaults(on.topic.schema, value)?.value;
    const input = anew ? encodePayload(anew) : (envelope?.payload ?? encodePayload(message.data));
    const idBytes = isGathered ? 2 * Buffer.byteLength(described + links.join(" ")) : 0; // encryption enlarges a header
    const { bytes, blob } = taskWithInput(
      tasks,
      { id, name, key: undefined },
      input,
      (payload) => envelopeBytes(fields(payload)),
      // A sized queue would never take a much larger task.
      Math.min(tasks.store.capacity / 4, runtime.link.maxPayload - HEADER_ROOM - idBytes),
    );
    if (blob) await blob.keep();
    const priority = isMalformed(terms.key) ? "high" : "normal";
    const lane = await this.#lane(blob ? largeLane(priority) : priority, key, envelope);
    // The bytes of a JSON event depend on the schema that reads it, which a replay may have changed.
    const isVerbatim = !anew && !blob && on.topic.subject === undefined;
    const headers: Record<string, string> = { [EVENT]: described };
    if (links.length > 1) headers[LINKS] = links.join(" ");
    if (envelope && isVerbatim && isWorthPacking(input.length)) headers[VERBATIM] = "1";
    headers[TURN] = isDebounced ? DEBOUNCED : "1";
    if (problem !== undefined) headers[UNREADABLE] = problem;
    if (terms.recheck) headers[RECHECK] = "1";
    const subject = runtime.subjects.task(lane.agent, capability, lane.priority, lane.tenant, id);
    return { id, subject, data: bytes, headers };
  }

  close(): void {
    this.#placement.close();
  }

  /** Opens the queue for an event's task: its tenant's, or a canary's, or else the shared one. */
  async #lane(priority: LanePriority, key: string, event?: Envelope): Promise<TaskLane> {
    const { contract, capability, tasks } = this.#subscription;
    const durability = this.#durability;
    const lane = { agent: contract.name, capability, priority, tenant: DEFAULT_TENANT };
    const tenant = event && tenantOfTask(event, DEFAULT_TENANT);
    const canary = this.#placement.pickForShare(contract, capability, key);
    if (tenant) lane.tenant = laneTenant(lane, tenant);
    else if (canary) lane.tenant = OWN_LANE + canary.id;
    if (tenant || canary || isLargeLane(priority)) await openLane(tasks, lane, durability);
    return lane;
  }
}
