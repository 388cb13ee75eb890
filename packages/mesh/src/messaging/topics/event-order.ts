import { type Envelope } from "@plexus/core";

type Numbered = Pick<Envelope, "sender" | "seq" | "sentAt" | "isFrom">;

interface Receiver<Event> {
  deliver(event: Event, subject: string): void;
  lose(count: number): void;
  /** How many events may wait for earlier ones. */
  capacity(): number;
  /** Runs `work` after the messages that have already arrived. */
  afterArrivals(work: () => void): void;
}

/** The events of one publisher on one subject. `seq` and `sentAt` are those of the last delivered event. */
interface Source<Event> {
  readonly sender: string;
  readonly subject: string;
  /** The lowest number that was delivered or counted as lost. */
  first: number;
  seq: number;
  sentAt: number;
  gap: Gap<Event> | undefined;
}

interface Gap<Event> {
  /** The events that have overtaken a missing one, by their numbers. */
  readonly early: Map<number, Event>;
  highest: number;
  timer?: NodeJS.Timeout;
}

/** How far a duplicate may lag behind the newest event. An older timestamp means that the publisher's clock was set back. */
const COPY_LAG_US = 5_000_000;
const GAP_WAIT_MS = 1_000;
const MAX_TRACKED = 10_000;

/**
 * Delivers each publisher's events on a subject once and in order, and counts the missing ones. In a cluster, a broker whose group member
 * has just left forwards that member's events to another broker. Subscribers outside the group get those copies too, possibly before
 * earlier events.
 */
export class EventOrder<Event extends Numbered> {
  readonly #receiver: Receiver<Event>;
  readonly #sources = new Map<string, Map<string, Source<Event>>>();
  readonly #waiting = new Set<Source<Event>>();
  /** The source of the previous event. Reusing it saves decoding the sender of each event in a batch. */
  #latest: Source<Event> | undefined;
  #held = 0;

  constructor(receiver: Receiver<Event>) {
    this.#receiver = receiver;
  }

  arrive(event: Event, subject: string): void {
    const source = this.#sourceOf(event, subject);
    if (event.seq > source.seq + 1) return this.#hold(source, event);
    if (event.seq <= source.seq) {
      if (isCopy(event, source)) return this.#drop(source, event);
      this.#giveUp(source); // the publisher has restarted its numbers
      source.first = event.seq;
    }
    this.#deliver(source, event);
    if (source.gap) this.#release(source, source.gap);
  }

  /** Delivers all waiting events, and counts the events before them as lost. */
  flush(): void {
    for (const source of this.#waiting) this.#giveUp(source);
  }

  #deliver(source: Source<Event>, event: Event): void {
    if (event.seq > source.seq + 1) this.#receiver.lose(event.seq - source.seq - 1);
    source.seq = event.seq;
    source.sentAt = event.sentAt;
    if (source.gap?.early.delete(event.seq)) this.#held--;
    this.#receiver.deliver(event, source.subject);
  }

  /** An event before a source's first one is no duplicate, but it is too late to be delivered in order. */
  #drop(source: Source<Event>, { seq }: Event): void {
    if (seq >= source.first) return;
    this.#receiver.lose(source.first - seq);
    source.first = seq;
  }

  #hold(source: Source<Event>, event: Event): void {
    const gap: Gap<Event> = (source.gap ??= { early: new Map(), highest: 0 });
    if (gap.early.has(event.seq)) return;
    gap.early.set(event.seq, event);
    gap.highest = Math.max(gap.highest, event.seq);
    this.#waiting.add(source);
    if (++this.#held > this.#receiver.capacity()) this.flush();
    else if (!gap.timer) this.#wait(source, gap);
  }

  /** Gives the events that are missing now some time. A gap that opens meanwhile gets the next period. */
  #wait(source: Source<Event>, gap: Gap<Event>): void {
    const { highest } = gap;
    const expire = (): void => {
      if (source.gap !== gap) return;
      this.#giveUp(source, highest);
      if (source.gap) this.#wait(source, gap);
    };
    gap.timer = setTimeout(() => this.#receiver.afterArrivals(expire), GAP_WAIT_MS).unref();
  }

  #giveUp(source: Source<Event>, upTo = Infinity): void {
    const { gap } = source;
    if (gap === undefined) return;
    const due = [...gap.early.values()].filter(({ seq }) => seq <= upTo);
    for (const event of due.toSorted((a, b) => a.seq - b.seq)) this.#deliver(source, event);
    this.#release(source, gap);
  }

  /** Delivers the waiting events that are next in turn. */
  #release(source: Source<Event>, { early, timer }: Gap<Event>): void {
    while (early.has(source.seq + 1)) this.#deliver(source, early.get(source.seq + 1)!);
    if (early.size > 0) return;
    clearTimeout(timer);
    source.gap = undefined;
    this.#waiting.delete(source);
  }

  #sourceOf(event: Event, subject: string): Source<Event> {
    const latest = this.#latest;
    if (latest?.subject === subject && event.isFrom(latest.sender)) return latest;
    const { sender, seq } = event;
    const subjects = this.#track(this.#sources, sender, () => new Map<string, Source<Event>>());
    const create = () => ({ sender, subject, first: seq, seq: seq - 1, sentAt: 0, gap: undefined });
    return (this.#latest = this.#track(subjects, subject, create));
  }

  #track<T>(map: Map<string, T>, key: string, create: () => T): T {
    if (map.size > MAX_TRACKED && !map.has(key)) {
      this.flush();
      map.clear();
    }
    return map.getOrInsertComputed(key, create);
  }
}

/** A publisher that restarts its event numbers has later timestamps than a duplicate. */
function isCopy({ seq, sentAt }: Numbered, last: Source<unknown>): boolean {
  const lagUs = last.sentAt - sentAt;
  if (lagUs === 0) return seq === last.seq || seq > 1;
  return seq < last.seq && lagUs > 0 && lagUs < COPY_LAG_US;
}
