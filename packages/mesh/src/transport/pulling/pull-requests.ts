import type { MeshError } from "@plexus/core";
import { headersOf } from "../connection/guard.ts";
import type { Headers, Link, LinkSubscription, RawMessage } from "../connection/link.ts";
import { Delivery } from "./delivery.ts";

/** One consumer of a stream. */
export interface ConsumerAddress {
  readonly stream: string;
  readonly consumer: string;
  /** The consumer's subject filter. */
  readonly filter: string;
  /** The broker of a cluster that has the consumer's only replica. */
  readonly broker?: string | undefined;
}

/** The callbacks of {@link PullRequests}. */
export interface PullEvents {
  take(delivery: Delivery): void;
  /**
   * Called when a request, or part of it, will deliver no more messages.
   * @param status 404: no messages; 408: the request expired; 409: it reached its byte limit, or asked for more messages than the broker
   * allows, in which case the next request is smaller
   */
  ended(status: number): void;
  /** Called when the consumer cannot serve or is gone. */
  failed(why: string): void;
  /** Called when the broker refuses the subscription for the answers. The next request subscribes again. */
  refused?(error: MeshError): void;
  /** Called for an idle heartbeat. @param delivered the sequence of the consumer's last delivery */
  idle?(delivered: number): void;
}

const TOO_MANY = /MaxRequestBatch of (\d+)/i;
const USED_UP = /max ?bytes|batch completed/i; // status texts of requests that have reached their byte or message limit

/** The subject for pull requests to a consumer. */
export function pullSubject(
  { api }: Link,
  { stream, consumer }: Omit<ConsumerAddress, "filter">,
): string {
  return `${api}.CONSUMER.MSG.NEXT.${stream}.${consumer}`;
}

/** Sends pull requests to one consumer and parses the answers. This is the part of the pull protocol that all readers share. */
export class PullRequests {
  readonly #link: Link;
  readonly #next: string;
  readonly #inbox: string;
  readonly #on: PullEvents;
  readonly #filter: string;
  #subscription: LinkSubscription;
  /** True if the reply subscription was refused and is still needed. */
  #deaf = false;
  /** The number of requested messages that may still arrive. */
  asked = 0;

  /** @param inbox a reply subject that nothing else uses */
  constructor(link: Link, inbox: string, address: ConsumerAddress, on: PullEvents) {
    this.#link = link;
    this.#next = pullSubject(link, address);
    this.#inbox = inbox;
    this.#on = on;
    this.#filter = address.filter;
    this.#subscription = this.#listen();
  }

  #listen(): LinkSubscription {
    const link = this.#link;
    const on = this.#on;
    const refused = (error: MeshError): void => {
      this.#deaf = true;
      on.refused?.(error);
    };
    const receive = (message: RawMessage): void => {
      if (!message.reply) return this.#status(message.headers);
      if (this.asked > 0) this.asked--; // at 0, this message answers a pull request that was already given up
      const delivery = new Delivery(message);
      const opened = link.guard?.stored(delivery, [this.#filter]);
      if (opened === undefined) return on.take(delivery);
      if (opened instanceof Error) return; // treat the message as lost in transit, so that it is delivered again
      const { subject, reply } = message;
      on.take(new Delivery({ subject, reply, data: opened.data, headers: headersOf(opened) }));
    };
    return link.stream(this.#inbox, receive, refused);
  }

  /**
   * Requests up to `most` messages, capped at the broker's limit. Returns the number requested, or 0 without a connection.
   * @param terms further fields of the request, as JSON text
   */
  ask(most: number, terms: string): number {
    if (this.#deaf && this.#link.connected) {
      this.end();
      this.#subscription = this.#listen();
    }
    const batch = Math.min(most, this.#link.mostAsked);
    const request = Buffer.from(`{"batch":${batch},${terms}}`);
    if (!this.#link.publish(this.#next, request, this.#inbox)) return 0;
    this.asked += batch;
    return batch;
  }

  /** The error with which the broker refused the reply subscription, if any. Known once the link's refusals have settled. */
  get refusal(): MeshError | undefined {
    return this.#subscription.refusal;
  }

  /** Stops pulling, and resolves when all messages in transit have been delivered. */
  drain(): Promise<void> {
    this.#deaf = false;
    return this.#subscription.drain();
  }

  /** Stops pulling at once, and drops messages in transit. */
  end(): void {
    this.#deaf = false;
    this.#subscription.unsubscribe();
  }

  #status(headers: Headers | undefined): void {
    const { code = 0, description = "" } = headers ?? {};
    if (code === 100) return this.#on.idle?.(Number(headers?.get("Nats-Last-Consumer")));
    const most = Number(TOO_MANY.exec(description)?.[1]);
    if (most > 0) this.#link.mostAsked = Math.min(this.#link.mostAsked, most);
    // The status of a completed or refused pull request has no pending count. A completed one has none left, and a refusal cancels all.
    const usedUp = code === 409 && !(most > 0) && USED_UP.test(description);
    const left = headers?.get("Nats-Pending-Messages") || (usedUp ? 0 : this.asked);
    this.asked = Math.max(0, this.asked - Number(left));
    if (code === 404 || code === 408 || usedUp || most > 0) this.#on.ended(code);
    else this.#on.failed(`${code} ${description}`);
  }
}
