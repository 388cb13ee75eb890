import { ChurnMap, dropOldest, type Envelope } from "@plexus/core";
import { isStored } from "../../transport/jetstream/jetstream.ts";
import type { LinkSubscription } from "../../transport/connection/link.ts";
import { processOf } from "../../runtime/directory.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { visitFrame } from "../../runtime/visit-frame.ts";
import { subscribeWithRetry } from "../../transport/connection/retrying-subscription.ts";

const MAX_HALVES = 8_192; // the most task results that may wait for the broker's ack, or acks for their result

/** Receives notifications about tasks. */
export interface NotificationListener {
  /** Called with a progress notification or a recorded result. */
  received(envelope: Envelope): void;
  /** Called when the broker has refused a result of this task, because the task already has another result. */
  refused(task: string): void;
}

/**
 * Receives the notifications about one client's tasks. A host sends each result both to the stream and to the submitter. The broker's ack
 * reaches both host and submitter, so the submitter learns that the result is stored without another message from the host. Several hosts
 * may execute one task, so results and acks (the two "halves") are matched by host, task and send time.
 */
export class TaskNotificationFeed {
  readonly #listener: NotificationListener;
  readonly #subscriptions: readonly LinkSubscription[];
  readonly #unconfirmed = new ChurnMap<string, Envelope>();
  readonly #confirmed = new ChurnMap<string, true>();

  constructor(runtime: Runtime, client: string, listener: NotificationListener) {
    this.#listener = listener;
    const { link, subjects } = runtime;
    this.#subscriptions = [
      subscribeWithRetry(link, subjects.taskEvents(client), (data) =>
        visitFrame(runtime, data, (envelope) => listener.received(envelope)),
      ),
      subscribeWithRetry(link, subjects.taskResults(client), (data) =>
        visitFrame(runtime, data, (envelope) => this.#result(envelope)),
      ),
      subscribeWithRetry(link, subjects.recorded(client, "*", "*", "*"), (answer, subject) => {
        const [host = "", task = "", sentAt = ""] = subject.split(".").slice(-3);
        this.#recorded(task, halfOf(host, task, sentAt), isStored(answer));
      }),
    ];
  }

  unsubscribe(): void {
    for (const subscription of this.#subscriptions) subscription.unsubscribe();
  }

  #result(envelope: Envelope): void {
    const { id, sender, sentAt } = envelope;
    const half = halfOf(processOf(sender), id, sentAt);
    if (this.#confirmed.delete(half)) this.#listener.received(envelope);
    else keep(this.#unconfirmed, half, envelope);
  }

  #recorded(task: string, half: string, stored: boolean): void {
    const result = this.#unconfirmed.get(half);
    this.#unconfirmed.delete(half);
    if (!stored) this.#listener.refused(task);
    else if (result) this.#listener.received(result);
    else keep(this.#confirmed, half, true);
  }
}

/** Returns the key that matches a result with its broker ack. */
function halfOf(host: string, task: string, sentAt: string | number): string {
  return `${host}.${task}.${sentAt}`;
}

/** Stores a result or ack until its counterpart arrives. Evicts the oldest entry when the map is full. */
function keep<T>(halves: ChurnMap<string, T>, half: string, value: T): void {
  if (halves.size >= MAX_HALVES) dropOldest(halves);
  halves.set(half, value);
}
