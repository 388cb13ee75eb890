import { Fifo, type MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Saturation } from "../../base/saturation.ts";
import { atTurnEnd } from "../../base/turn-end.ts";
import type { Link } from "../connection/link.ts";
import type { Delivery } from "./delivery.ts";
import { ALARM_MS, Feed, MANY, type FeedEvents, type Source } from "./pull-feed.ts";

const LOOK_AGAIN_MS = 50; // delay before retrying consumers that were empty when the slots ran out
const SPARE_FROM = 8; // with at least this many slots, one is kept free for new work on idle consumers

/** The callbacks through which a {@link Puller} hands over messages. */
export interface PullerEvents {
  /** Receives a message for which a slot has been taken. The receiver must release the slot. */
  take(delivered: Delivery): void;
  /** True if the message's work is already running here, and needs no second slot. */
  joins(delivered: Delivery): boolean;
  /** Returns a message to the queue because no slot is free. Resolves once the message has been sent back. */
  refuse(delivered: Delivery): Promise<void>;
  /** Called repeatedly while a consumer cannot serve or is gone. */
  lost(): void;
  /** Called when a consumer has left a request unanswered, as happens while it has no leader. */
  unanswered(): void;
  /** Called repeatedly while a permission or limit keeps this process from a consumer. */
  refused?(consumer: string, error: MeshError): void;
  /** How many more messages could be started soon, regardless of free slots. */
  room(): number;
  /** True while the process starts no work, which is then left to other processes. */
  paused?(): boolean;
  /** True if the poll of an idle consumer may stay open for longer than `pollMs`. */
  mayPollLong?(): boolean;
  /** How many finished messages are not acknowledged yet. They count as slots in use. */
  unacknowledged(): number;
  /** Acknowledges the finished messages now, because their slots are needed. */
  acknowledge(): void;
}

/**
 * Fetches work for free slots, never more. Each consumer that has work is asked for its weighted share of the slots. An empty consumer is
 * polled for one message, and the polls are withdrawn when every slot is taken. A message that still arrives without a free slot goes back
 * to the queue at once. With many slots, busy consumers leave one free for the polled ones, so that a quiet consumer never waits for a
 * slot. A saturated process fetches one message at a time, and rarely.
 */
export class Puller {
  readonly #link: Link;
  readonly #saturation: Saturation;
  /** Work that has released its slot and wants one back. A callback returns false if it no longer needs the slot. */
  readonly #returning = new Fifo<() => boolean>();
  readonly #relieved = (): void => this.schedule();
  /** True if one message may be fetched although the process is saturated. */
  #admitted = false;
  readonly #prefix: string;
  readonly #feeds: Feed[] = [];
  readonly #events: PullerEvents;
  readonly #on: FeedEvents;
  readonly #slots: number;
  readonly #pollMs: number;
  readonly #timer: NodeJS.Timeout;
  readonly #ignoreRefusals: () => void;
  #used = 0;
  #added = 0;
  readonly #refusing = new Set<Promise<void>>();
  #lookAgain: NodeJS.Timeout | undefined;
  #scheduled = false;
  #stopped = false;

  /**
   * @param prefix the prefix of the reply subjects, within the client's inbox
   * @param pollMs how long a poll for the next message stays open, in whole ms
   */
  constructor(
    { link, saturation }: { readonly link: Link; readonly saturation: Saturation },
    prefix: string,
    slots: number,
    pollMs: number,
    events: PullerEvents,
  ) {
    this.#link = link;
    this.#saturation = saturation;
    this.#prefix = prefix;
    this.#slots = slots;
    this.#pollMs = pollMs;
    this.#events = events;
    this.#on = {
      take: (delivered: Delivery): void => {
        if (events.joins(delivered)) return;
        this.#admitted = false;
        if (this.#stopped || this.#used >= slots) this.#refuse(events.refuse(delivered));
        else {
          this.#used++;
          events.take(delivered);
        }
      },
      answered: (): void => this.schedule(),
      lost: () => events.lost(),
      mayPollLong: () => events.mayPollLong?.() ?? false,
      unanswered: () => events.unanswered(),
      refused: (consumer, error) => events.refused?.(consumer, error),
    };
    this.#ignoreRefusals = link.refusals.listen((subject, error) => {
      this.#feeds.find((feed) => feed.subject === subject)?.refused(error);
      return false; // let the refusal be logged too
    });
    this.#timer = setInterval(() => {
      const now = nowMs();
      for (const feed of this.#feeds) feed.check(now);
      this.schedule();
    }, ALARM_MS / 2);
    this.#timer.unref();
  }

  /** Pulls from one more consumer. */
  add(source: Source): void {
    const prefix = `${this.#prefix}.${this.#added++}`;
    this.#feeds.push(new Feed(this.#link, prefix, source, this.#pollMs, this.#on));
    this.schedule();
  }

  /** Stops pulling from a consumer. */
  remove(consumer: string): void {
    const index = this.#feeds.findIndex((feed) => feed.consumer === consumer);
    const [feed] = index < 0 ? [] : this.#feeds.splice(index, 1);
    void feed?.stop();
  }

  /** Pauses or resumes pulling from a consumer, whose work is left to other processes in the meantime. */
  rest(consumer: string, resting: boolean): void {
    const feed = this.#feeds.find((one) => one.consumer === consumer);
    if (feed === undefined || feed.resting === resting) return;
    feed.resting = resting;
    feed.warm = true;
    if (resting) feed.withdraw();
    this.schedule();
  }

  /** Polls a paused consumer for a single message. */
  takeOne(consumer: string): void {
    if (this.#stopped || !this.#link.connected || this.#used >= this.#slots) return;
    this.#feeds.find((one) => one.consumer === consumer && one.resting)?.poll();
  }

  /** Slots in use. */
  get used(): number {
    return this.#used;
  }

  /** True if a slot is free, not counting the one that is kept for new work on idle consumers. */
  get hasCapacity(): boolean {
    return this.#used < this.#slots - (this.#slots >= SPARE_FROM ? 1 : 0);
  }

  /** Frees a slot, or passes it to work that is waiting to get one back. */
  release(): void {
    while (this.#returning.size > 0) if (this.#returning.shift()!()) return;
    this.#used--;
    this.schedule();
  }

  /** Offers the next free slot to work that has released its own. `take` returns whether the work accepts the slot. */
  retake(take: () => boolean): void {
    if (this.#used >= this.#slots) this.#returning.push(take);
    else if (take()) {
      this.#used++;
      this.schedule();
    }
  }

  /** Starts over after a reconnection, because the open requests will not be answered. */
  restart(): void {
    for (const feed of this.#feeds) {
      feed.forget();
      feed.warm = true;
      feed.withdraw();
    }
    this.schedule();
  }

  /** Fetches nothing more; resolves when everything that was on its way has been given back. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#ignoreRefusals();
    clearInterval(this.#timer);
    clearTimeout(this.#lookAgain);
    await Promise.all(this.#feeds.map((feed) => feed.stop()));
    await Promise.all(this.#refusing);
  }

  #refuse(refused: Promise<void>): void {
    this.#refusing.add(refused);
    void refused.finally(() => this.#refusing.delete(refused));
  }

  /** Fetches at the end of this event loop turn, so that all slots freed in one turn are requested together. */
  schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    atTurnEnd(() => {
      this.#scheduled = false;
      if (!this.#stopped && this.#link.connected) this.#pump();
    });
  }

  #pump(): void {
    let free = this.#slots - this.#used - this.#events.unacknowledged();
    let spare = 0;
    for (const feed of this.#feeds) {
      free -= feed.asked;
      if (!feed.rich && this.#slots >= SPARE_FROM) spare = 1;
    }
    if (free <= spare) {
      free += this.#events.unacknowledged();
      this.#events.acknowledge();
    }
    if (this.#events.paused?.()) return this.#feeds.forEach((feed) => feed.withdraw());
    let room = this.#events.room();
    if (free > 0 && this.#saturation.saturated) {
      this.#admitted ||= this.#saturation.admits();
      if (!this.#admitted) {
        for (const feed of this.#feeds) feed.withdraw();
        this.#saturation.whenRelieved(this.#relieved);
        return;
      }
      room = this.#feeds.some((feed) => feed.asked > 0) ? 0 : 1;
    }
    while (free > spare && room > 0) {
      const batch = this.#ask(free - spare, room);
      if (batch === 0) break;
      free -= batch;
      room -= batch;
    }
    if (free > 0) {
      for (const feed of this.#feeds) {
        if (!feed.rich && !feed.resting && feed.asked === 0) feed.poll();
      }
      return;
    }
    for (const feed of this.#feeds) feed.withdraw();
    if (this.#used < this.#slots) return; // the remaining slots are reserved for open requests
    this.#lookAgain ??= setTimeout(() => {
      this.#lookAgain = undefined;
      for (const feed of this.#feeds) feed.warm = true;
      this.schedule();
    }, LOOK_AGAIN_MS);
  }

  /** Requests a share of the free slots from the next consumer that may have work. Returns the number requested, or 0. */
  #ask(free: number, most: number): number {
    let total = 0;
    let chosen: Feed | undefined;
    for (const feed of this.#feeds) {
      if (!feed.hungry) continue;
      total += feed.weight;
      feed.credit += feed.weight;
      if (chosen === undefined || feed.credit > chosen.credit) chosen = feed;
    }
    if (chosen === undefined) return 0;
    chosen.credit -= total;
    const shareOf = (all: number) => Math.max(1, Math.floor((all * chosen.weight) / total));
    const share = shareOf(free);
    const batch = share >= 2 * MANY ? share >> 1 : share; // leave half for work that arrives on other consumers
    return chosen.ask(Math.min(batch, shareOf(most)));
  }
}
