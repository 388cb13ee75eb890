import { isToken, principalNameOf, type Envelope } from "@plexus/core";
import { nowMs } from "../clock.ts";
import { Tally, type Counts, type FigurePeriod } from "./tally.ts";

/** The ways in which an agent receives work. */
export type WorkKind = "call" | "task" | "command";

/** The activity of one instance, in the form that is sent to other processes. */
export interface ActivityReport {
  readonly seconds: number;
  readonly work: readonly (readonly [kind: WorkKind, capability: string, Counts])[];
  /** Counts of the received messages, by sender. The durations in these counts are the messages' transit times. */
  readonly sources: readonly (readonly [kind: WorkKind, name: string, isAgent: boolean, Counts])[];
  /** The minutes of the last hour in which any work ended. Present only on request. */
  readonly minutes?: readonly Minute[];
}

/** How much work ended in one minute, and how much of it failed. `minute` is the number of minutes since the epoch. */
type Minute = [minute: number, count: number, errors: number];

const HOUR = 60;
const MAX_SOURCES = 64;
const MAX_SENDERS = 1_024;
const OTHERS = "(others)";
const AGENT = "@"; // prefix for agent names; "@" cannot occur in a subject token

/** Counts one kind of work at one instance, by capability and by sender. */
export class Work {
  readonly capabilities = new Map<string, Tally>();
  readonly sources = new Map<string, Tally>();
  readonly #bySender = new Map<string, Tally>();
  #lastSender = "";
  #last: Tally | undefined;

  /** Returns a capability's counters. Pass only capability names from the contract, so that the map of counters stays bounded. */
  of(capability: string): Tally {
    return tallyIn(this.capabilities, capability);
  }

  /** Records a message's transit time under its sender. */
  arrived(envelope: Envelope, delayMs: number): void {
    if (this.#last === undefined || !envelope.isFrom(this.#lastSender)) {
      const { origin } = envelope;
      this.#lastSender = origin ?? envelope.sender;
      this.#last =
        this.#bySender.get(this.#lastSender) ?? this.#meet(this.#lastSender, origin !== undefined);
    }
    this.#last.add(Math.max(0, delayMs), false, envelope.payloadBytes);
  }

  turn(): void {
    for (const tally of this.capabilities.values()) tally.turn();
    for (const tally of this.sources.values()) tally.turn();
    if (this.sources.size <= MAX_SOURCES) return;
    for (const [name, tally] of this.sources)
      if (tally.over("minute")[0] === 0) this.sources.delete(name);
    this.#bySender.clear();
    this.#last = undefined;
  }

  #meet(sender: string, isAgent: boolean): Tally {
    if (!isToken(sender)) return tallyIn(this.sources, OTHERS);
    const name = isAgent ? AGENT + sender : principalNameOf(sender);
    const fits = this.sources.size < MAX_SOURCES || this.sources.has(name);
    const tally = tallyIn(this.sources, fits ? name : OTHERS);
    if (this.#bySender.size >= MAX_SENDERS) this.#bySender.clear();
    this.#bySender.set(sender, tally);
    return tally;
  }
}

function tallyIn(tallies: Map<string, Tally>, name: string): Tally {
  let tally = tallies.get(name);
  if (tally === undefined) tallies.set(name, (tally = new Tally()));
  return tally;
}

/** Activity counters of one instance. Unlike the metrics, which are per process, they include the last minute and the longest time. */
export class Activity {
  readonly #startedMs = nowMs();
  readonly #kinds = new Map<WorkKind, Work>();
  #minutes: Minute[] = [];

  of(kind: WorkKind): Work {
    return this.#kinds.getOrInsertComputed(kind, () => new Work());
  }

  turn(): void {
    this.#minutes = this.minutes();
    for (const work of this.#kinds.values()) work.turn();
  }

  /** Returns the work and error counts of the last hour, by minute. Each 10 s counting interval goes to the minute in which it ends. */
  minutes(): Minute[] {
    const now = Math.floor(Date.now() / 60_000);
    const earlier = this.#minutes.filter(([minute]) => minute > now - HOUR && minute !== now);
    const [, before = 0, failed = 0] = this.#minutes.find(([minute]) => minute === now) ?? [];
    const latest: Minute = [now, before, failed];
    for (const { capabilities } of this.#kinds.values()) {
      for (const {
        latest: [count, errors],
      } of capabilities.values()) {
        latest[1] += count;
        latest[2] += errors;
      }
    }
    return latest[1] > 0 ? [...earlier, latest] : earlier;
  }

  /** @param sinceMs the start of the period, on the monotonic clock */
  report(period: FigurePeriod, sinceMs: number): ActivityReport {
    const kinds = [...this.#kinds];
    return {
      seconds: (nowMs() - Math.max(sinceMs, this.#startedMs)) / 1_000,
      work: kinds
        .flatMap(([kind, { capabilities }]) =>
          [...capabilities].map(([name, tally]) => [kind, name, tally.over(period)] as const),
        )
        .filter(([, , counts]) => counts.some(Boolean)),
      sources: kinds.flatMap(([kind, { sources }]) =>
        [...sources].map(
          ([name, tally]) =>
            [kind, name.replace(AGENT, ""), name.startsWith(AGENT), tally.over(period)] as const,
        ),
      ),
    };
  }
}
