import type { MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Link } from "../connection/link.ts";
import type { Delivery } from "./delivery.ts";
import { PullRequests, pullSubject, type ConsumerAddress } from "./pull-requests.ts";

/** A consumer to pull from. When several have work, each gets a share of the slots by its weight. */
export interface Source extends ConsumerAddress {
  readonly weight: number;
  /** For a consumer whose messages each stand for another queue: up to this many waiting messages each add the weight once. */
  readonly queues?: number;
  /** True if the consumer has no limit of open messages, so that a late answer means a slow broker. */
  readonly isUnlimited?: boolean;
  /** True while no further request may be made, because its messages could not start. */
  isHeld?(): boolean;
}

const WAIT_MS = 500; // how long a request for many messages stays open
export const MANY = 8;
const HOLD_MS = 1_000; // pause before asking a consumer that could not serve again
const ELECTION_MS = 1_500; // a leader that steps down has a successor within this time
const ELECTION_RETRY_MS = 150;
const RENEW_MS = 800; // longer than a request for many messages stays open
const NO_ANSWER_MS = 200; // the broker does not answer at all if a tenant has reached its limit
const CAUTION_MS = 5_000; // after an unanswered pull request, requests stay small and short-lived for this long
const BRIEF_MS = 5; // the expiry of pull requests after one went unanswered, so that slots are not held waiting
const LONG_POLL_MS = 10_000; // the registry lists a hung process for as long
export const ALARM_MS = 2_000; // an answer that is this late counts as lost

/** The callbacks through which a {@link Feed} reports the messages and failures of one consumer. */
export interface FeedEvents {
  take(delivered: Delivery): void;
  answered(): void;
  lost(): void;
  mayPollLong?(): boolean;
  unanswered?(): void;
  refused?(consumer: string, error: MeshError): void;
}

/**
 * One consumer of a work queue, and the open pull requests to it. A message fetched without a free slot would wait while other processes
 * are idle. So unlike a `ContinuousPull`, a feed never requests more than it is told to, and soon gives up unanswered requests.
 */
export class Feed {
  readonly consumer: string;
  weight: number;
  /** The subject to which pull requests are sent. */
  readonly subject: string;
  readonly #link: Link;
  readonly #prefix: string;
  readonly #source: Source;
  readonly #on: FeedEvents;
  readonly #pollMs: number;
  readonly #requests: PullRequests;
  #poll: PullRequests | undefined;
  #polls = 0;
  #pollEndsMs = 0;
  /** True if the last poll has expired, and no message has arrived since. */
  #isIdle = false;
  #askedMs = 0;
  #impatience: NodeJS.Timeout | undefined;
  #holdUntilMs = -Infinity;
  /** When the requests began to fail. Undefined once the consumer has served one. */
  #failingSinceMs: number | undefined;
  #renewal: NodeJS.Timeout | undefined;
  /** True if a cluster has delivered a message since the last poll began. */
  #isBusy = false;
  /** True if the last poll expires before the renewal. */
  #isShortPoll = false;
  #refillAt = 0;
  /** True if a message has arrived since the last request ended. */
  #fruitful = false;
  /** Until this time, requests are small and expire quickly, because the consumer has left one unanswered. */
  #cautiousUntilMs = -Infinity;
  /** True if the consumer may have messages: either that is unknown, or the last pull request found some. */
  warm = true;
  /** True while this consumer's work is left to other processes. */
  resting = false;
  /** True if the consumer had work at the last batch request. Polls for a single message do not count. */
  rich = false;
  /** This consumer's running score in the smooth weighted round robin that decides which consumer is asked next. */
  credit = 0;

  /** @param pollMs how long a poll stays open, and so how long the broker may send work to this process if it hangs */
  constructor(link: Link, prefix: string, source: Source, pollMs: number, on: FeedEvents) {
    this.#link = link;
    this.#prefix = prefix;
    this.#source = source;
    this.consumer = source.consumer;
    this.weight = source.weight;
    this.subject = pullSubject(link, source);
    this.#on = on;
    this.#pollMs = pollMs;
    this.#requests = new PullRequests(link, `${prefix}.r`, source, {
      take: (delivered) => {
        this.#fruitful = true;
        this.#isIdle = false;
        this.#delivered();
        this.weight = source.weight * Math.min(delivered.pending + 1, source.queues ?? 1);
        // A message shows that the consumer has work, even after its pull request has ended: in a cluster, the end status can overtake it.
        this.warm = true;
        this.rich = true;
        on.take(delivered);
        this.#answered();
      },
      ended: (status) => {
        if (this.asked === 0) this.#over(status);
        this.#answered();
      },
      failed: () => {
        if (this.asked === 0) {
          this.#over(0);
          this.#lost();
        }
        this.#answered();
      },
      refused: (error) => on.refused?.(this.consumer, error),
    });
  }

  /** The number of messages that may still arrive for the open requests. */
  get asked(): number {
    return this.#requests.asked;
  }

  /** True if the consumer may have work and too few messages are requested. */
  get hungry(): boolean {
    return this.warm && !this.resting && this.asked <= this.#refillAt && !this.#source.isHeld?.();
  }

  /**
   * Requests up to `most` messages, and returns how many slots that reserves. A large request stays open for a while, so that messages
   * arrive without further requests. A small one takes only what is there now, so that no slot is reserved in vain.
   */
  ask(most: number): number {
    this.#askedMs = nowMs();
    const cautious = this.#askedMs < this.#cautiousUntilMs;
    const wanted = Math.min(most, cautious ? MANY : Infinity, this.#link.mostAsked);
    const many = wanted >= MANY && !cautious;
    const waitMs = cautious ? BRIEF_MS : WAIT_MS;
    const when = many || cautious ? `"expires":${waitMs * 1e6}` : `"no_wait":true`;
    const batch = this.#requests.ask(wanted, when);
    this.#refillAt = many ? this.asked >> 1 : 0;
    clearTimeout(this.#impatience); // the timer of an answered request must not judge this one
    if (!many) this.#giveUpSoon();
    return batch;
  }

  #giveUpSoon(): void {
    this.#impatience = setTimeout(() => {
      if (this.asked === 0) return;
      this.forget();
      this.#cautiousUntilMs = nowMs() + CAUTION_MS;
      this.warm = false;
      this.rich = false;
      this.#on.answered();
    }, NO_ANSWER_MS).unref();
  }

  /** Opens a long poll for the consumer's next single message. */
  poll(): void {
    if (this.#source.isHeld?.()) return;
    const now = nowMs();
    if (now < this.#holdUntilMs || (this.#poll && now < this.#pollEndsMs)) return;
    if (this.#poll) this.#on.unanswered?.();
    this.withdraw();
    this.#isShortPoll = this.#isBusy && !this.resting;
    const { terms, silentMs } = this.#pollTerms();
    const expectAnswer = (): void => {
      if (this.#poll === poll) this.#pollEndsMs = nowMs() + silentMs + ALARM_MS;
    };
    /** Ends this long poll for one message. Returns false if the poll was already withdrawn. */
    const over = (): boolean => {
      if (this.#poll !== poll) return false;
      poll.end();
      this.#poll = undefined;
      return true;
    };
    const poll = new PullRequests(this.#link, `${this.#prefix}.p${this.#polls++}`, this.#source, {
      take: (delivered) => {
        over();
        this.#delivered();
        this.warm = true;
        this.#on.take(delivered);
        this.#on.answered();
      },
      idle: expectAnswer,
      ended: () => {
        this.#isIdle = over() && !this.#isShortPoll;
        this.#failingSinceMs = undefined;
        this.#on.answered();
      },
      failed: () => {
        if (over()) this.#lost();
        this.#on.answered();
      },
      refused: (error) => {
        if (this.#poll === poll) this.refused(error);
      },
    });
    this.#poll = poll;
    this.#isBusy = false;
    if (this.#isShortPoll) this.#renewal?.refresh();
    expectAnswer();
    poll.ask(1, terms);
    this.#isIdle = false;
  }

  /**
   * An idle consumer gets a longer poll, whose heartbeats show a lost request just as soon. A single
   * broker loses a request only with the connection, so it sends as few heartbeats as it can.
   */
  #pollTerms(): { terms: string; silentMs: number } {
    const rarestMs = LONG_POLL_MS / 2; // the broker demands room for two heartbeats
    const isLong = !this.#isShortPoll && this.#isIdle && this.#pollMs <= rarestMs;
    if (isLong && this.#on.mayPollLong?.()) {
      const { clustered, domain, connection } = this.#link;
      const isDirect = connection.info?.jetstream && !clustered && domain === undefined;
      const silentMs = isDirect ? rarestMs : this.#pollMs;
      const terms = `"expires":${LONG_POLL_MS * 1e6},"idle_heartbeat":${silentMs * 1e6}`;
      return { terms, silentMs };
    }
    const expiresMs = this.#isShortPoll ? Math.min(WAIT_MS, this.#pollMs) : this.#pollMs;
    return { terms: `"expires":${expiresMs * 1e6}`, silentMs: this.#pollMs };
  }

  /**
   * Withdraws the poll by draining its reply subscription, which makes the broker drop it. A message already in transit still arrives.
   * Otherwise the broker would wait for its acknowledgement timeout before giving the message to another process.
   */
  withdraw(): void {
    void this.#withdraw();
  }

  #withdraw(): Promise<void> | undefined {
    const poll = this.#poll;
    this.#poll = undefined;
    return poll?.drain();
  }

  /** Pauses polling briefly, because the broker refuses this process the request or its answer. */
  refused(error: MeshError): void {
    this.withdraw();
    this.#holdUntilMs = nowMs() + HOLD_MS;
    this.#on.refused?.(this.consumer, error);
  }

  /** Gives up on a request that has not been answered. */
  check(now: number): void {
    if (this.asked > 0 && now - this.#askedMs > ALARM_MS) this.forget();
  }

  /** Treats all requested messages as no longer coming. */
  forget(): void {
    this.#requests.asked = 0;
    this.#refillAt = 0;
    clearTimeout(this.#impatience);
  }

  async stop(): Promise<void> {
    await Promise.all([this.#withdraw(), this.#requests.drain()]);
  }

  /**
   * Renews the open requests once after a cluster's last delivery. A leader that steps down in the
   * middle of a delivery drops the request, and its successor does not report that. Only an
   * expired poll is withdrawn, because a delivery that the cluster is replicating would be lost.
   */
  #delivered(): void {
    this.#failingSinceMs = undefined;
    if (this.#source.isUnlimited) this.#cautiousUntilMs = -Infinity;
    if (!this.#link.clustered) return;
    this.#isBusy = true;
    this.#renewal ??= setTimeout(() => {
      if (this.resting) return;
      if (nowMs() - this.#askedMs > WAIT_MS) this.forget();
      if (this.#isShortPoll) this.withdraw();
      this.#on.answered();
    }, RENEW_MS).unref();
    this.#renewal.refresh();
  }

  #answered(): void {
    if (this.asked <= this.#refillAt) this.#on.answered();
  }

  /** Updates the feed's state when its open requests have ended. @param status the reason: see `PullEvents` */
  #over(status: number): void {
    this.#refillAt = 0;
    this.rich = this.#fruitful && status === 408; // the request brought messages, so there may be more
    this.warm = this.rich || status === 409;
    this.#fruitful = false;
  }

  /** Pauses polling briefly. Reports a consumer that fails for longer than an election. */
  #lost(): void {
    const now = nowMs();
    this.#failingSinceMs ??= now;
    this.#holdUntilMs = now + HOLD_MS;
    if (!this.#link.clustered || now - this.#failingSinceMs > ELECTION_MS) {
      this.withdraw(); // a consumer that is being deleted may drop a poll without an answer
      return this.#on.lost();
    }
    this.#on.unanswered?.();
    setTimeout(() => {
      this.#holdUntilMs = -Infinity;
      this.#on.answered();
    }, ELECTION_RETRY_MS).unref();
  }
}
