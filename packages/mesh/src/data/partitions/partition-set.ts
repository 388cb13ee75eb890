import { KINDS, type Envelope, type MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { subscribeWithRetry } from "../../transport/connection/retrying-subscription.ts";
import type { LinkSubscription, OnMessage } from "../../transport/connection/link.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { visitFrame } from "../../runtime/visit-frame.ts";
import { partitionTarget } from "./command.ts";
import type { HostedPartition } from "./hosted-partition.ts";
import type { OwnerHealth } from "./owner-health.ts";

interface Owned {
  readonly partition: HostedPartition;
  subscriptions: LinkSubscription[];
}

/** Handles one received envelope. */
export type EnvelopeHandler = (envelope: Envelope, reply: string | undefined) => unknown;

/** An instance's partitions and their subscriptions: those that it owns, and those whose work it is finishing as a former owner. */
export class PartitionSet {
  readonly #runtime: Runtime;
  readonly #entity: string;
  readonly #health: OwnerHealth;
  readonly #owned = new Map<number, Owned>();
  readonly #formerlyOwned = new Set<HostedPartition>();
  /** Owned partitions for which the broker refuses the subscription. */
  readonly #silent = new Set<number>();

  constructor(runtime: Runtime, entity: string, health: OwnerHealth) {
    this.#runtime = runtime;
    this.#entity = entity;
    this.#health = health;
  }

  get owned(): HostedPartition[] {
    return Array.from(this.#owned.values(), ({ partition }) => partition);
  }

  get all(): HostedPartition[] {
    return [...this.owned, ...this.#formerlyOwned];
  }

  /** Set while commands that have outlasted a drain keep their keys. Resolves when they have left. */
  get held(): Promise<unknown> | undefined {
    const held = this.all.flatMap((one) => one.held?.() ?? []);
    return held.length > 0 ? Promise.all(held) : undefined;
  }

  /** The number of owned partitions. */
  get size(): number {
    return this.#owned.size;
  }

  get(number: number): HostedPartition | undefined {
    return this.#owned.get(number)?.partition;
  }

  add(partition: HostedPartition): void {
    this.#owned.set(partition.partition, { partition, subscriptions: [] });
  }

  /** Subscribes to the partition's requests, unless it is already subscribed or no longer owned. */
  listen(partition: HostedPartition, request: EnvelopeHandler): void {
    const { partition: number } = partition;
    const owned = this.#owned.get(number);
    if (owned?.partition !== partition || owned.subscriptions.length > 0) return;
    const { link, subjects, transfers } = this.#runtime;
    const options = {
      paced: true,
      onRefused: (error: MeshError) => this.#silenced(number, error),
      onRestored: () => this.#subscriptionRestored(number),
    };
    const subscribe = (subject: string, visit: EnvelopeHandler): LinkSubscription =>
      subscribeWithRetry(link, subject, reading(this.#runtime, visit), options);
    owned.subscriptions = [
      subscribe(subjects.rpcPartition(this.#entity, "*", number), (envelope, reply) => {
        if (envelope.kind === KINDS.part) return transfers.part(envelope);
        partition.heard?.(envelope);
        return request(envelope, reply);
      }),
      // Pace this subscription like the requests, or a cancel could overtake its own request.
      subscribe(subjects.control(partitionTarget(this.#entity, number)), (envelope) => {
        if (envelope.name !== "cancel") return;
        partition.abandoned?.(envelope);
        transfers.cancel(envelope.id);
        partition.cancel(envelope.id);
      }),
    ];
  }

  /** Gives up a partition. Its subscriptions stay open until its remaining work has finished. */
  drop(number: number): void {
    const owned = this.#owned.get(number);
    if (owned === undefined) return;
    const { partition, subscriptions } = owned;
    this.#owned.delete(number);
    this.#silent.delete(number);
    partition.lose();
    const leave = (): void => {
      this.#formerlyOwned.delete(partition);
      // Drain, so that requests that have already arrived are told that the partition has moved.
      for (const subscription of subscriptions) void subscription.drain();
    };
    const finished = partition.finished();
    if (finished === undefined) return leave();
    this.#formerlyOwned.add(partition);
    void finished.then(leave);
  }

  /** Handles a refused subscription to an owned partition: lowers this owner's weight, so that other members take it over. */
  #silenced(partition: number, error: MeshError): void {
    if (!this.#owned.has(partition)) return;
    if (this.#silent.size === 0) {
      const text = "commands do not arrive: the broker refuses to let this instance listen";
      this.#runtime.log.error({ err: error, entity: this.#entity, partition }, text);
    }
    this.#silent.add(partition);
    this.#health.reaches(this.#owned.size - this.#silent.size, nowMs());
  }

  #subscriptionRestored(partition: number): void {
    if (!this.#silent.delete(partition) || this.#silent.size > 0) return;
    this.#health.reaches(Infinity, nowMs());
    this.#runtime.log.warn({ entity: this.#entity }, "commands arrive again");
  }
}

/** Makes a message handler that decodes each frame and passes its envelopes to `visit`. */
export function reading(runtime: Runtime, visit: EnvelopeHandler): OnMessage {
  return (data, subject, reply) => {
    if (data.length === 0) return; // an empty message is a caller's liveness probe, which needs no reply
    visitFrame(runtime, data, (envelope) => visit(envelope, reply), subject);
  };
}
