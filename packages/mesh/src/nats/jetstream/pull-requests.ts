import { headersOf } from "../connection/guard.ts";
import type { Headers, Link, LinkSubscription } from "../connection/link.ts";
import { Delivery } from "./delivery.ts";

/** One consumer of a stream. */
export interface ConsumerAddress {
  readonly stream: string;
  readonly consumer: string;
  /** The subjects that it delivers. */
  readonly filter: string;
}

/** What comes of {@link PullRequests}. */
export interface PullEvents {
  take(delivery: Delivery): void;
  /**
   * A request, or a part of it, brings nothing more.
   * @param status 404: there was nothing; 408: its time is over; 409: it has had all its bytes, or was for more messages than
   * the broker allows, and the next one will be for fewer
   */
  ended(status: number): void;
  /** The consumer cannot serve, or is gone. */
  failed(why: string): void;
  /** There is nothing to send. @param delivered number of the consumer's last delivery */
  idle?(delivered: number): void;
}

const TOO_MANY = /MaxRequestBatch of (\d+)/i;
const USED_UP = /max ?bytes|batch completed/i; // descriptions of requests that have had their bytes, or messages

/** Asks one consumer for messages and reads its answers: the part of the pull protocol that all who fetch have in common. */
export class PullRequests {
  readonly #link: Link;
  readonly #next: string;
  readonly #inbox: string;
  readonly #on: PullEvents;
  readonly #subscription: LinkSubscription;
  /** Messages that may still come. */
  asked = 0;

  /** @param inbox subject for the answers, which nothing else uses */
  constructor(link: Link, inbox: string, address: ConsumerAddress, on: PullEvents) {
    this.#link = link;
    this.#next = `${link.api}.CONSUMER.MSG.NEXT.${address.stream}.${address.consumer}`;
    this.#inbox = inbox;
    this.#on = on;
    this.#subscription = link.stream(inbox, (message) => {
      if (!message.reply) return this.#status(message.headers);
      if (this.asked > 0) this.asked--; // else it was given up
      const delivery = new Delivery(message);
      const opened = link.guard?.stored(delivery, [address.filter]);
      if (opened === undefined) return on.take(delivery);
      if (opened instanceof Error) return; // as if it were lost on its way: it comes again
      const { subject, reply } = message;
      on.take(new Delivery({ subject, reply, data: opened.data, headers: headersOf(opened) }));
    });
  }

  /**
   * Asks for up to `most` messages, or for as many as the broker allows at a time; returns how many that are, 0 without a connection.
   * @param terms further fields of the request, in JSON
   */
  ask(most: number, terms: string): number {
    const batch = Math.min(most, this.#link.mostAsked);
    const request = Buffer.from(`{"batch":${batch},${terms}}`);
    if (!this.#link.publish(this.#next, request, this.#inbox)) return 0;
    this.asked += batch;
    return batch;
  }

  /** Asks for nothing more; resolves when everything that was on its way has been taken. */
  drain(): Promise<void> {
    return this.#subscription.drain();
  }

  /** Takes nothing more, at once. */
  end(): void {
    this.#subscription.unsubscribe();
  }

  #status(headers: Headers | undefined): void {
    const { code = 0, description = "" } = headers ?? {};
    if (code === 100) return this.#on.idle?.(Number(headers?.get("Nats-Last-Consumer")));
    const most = Number(TOO_MANY.exec(description)?.[1]);
    if (most > 0) this.#link.mostAsked = Math.min(this.#link.mostAsked, most);
    // A request that has had all it asked for names no number, or none; one that is refused names none, and takes all with it.
    const usedUp = code === 409 && !(most > 0) && USED_UP.test(description);
    const left = headers?.get("Nats-Pending-Messages") || (usedUp ? 0 : this.asked);
    this.asked = Math.max(0, this.asked - Number(left));
    if (code === 404 || code === 408 || usedUp || most > 0) this.#on.ended(code);
    else this.#on.failed(`${code} ${description}`);
  }
}
