import { MAX_DEATHS, currentWork, settledWithin, type Permit, type StoredWork } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Logger } from "../../base/log.ts";

/** The reason that the status of held work gives. */
export const QUARANTINED = {
  code: "OVERLOADED",
  message: "Its host is finding out which work has ended the hosts before it.",
} as const;

export const SUSPECT_FROM = 2; // deaths
/** For each of its deaths, a suspect waits this long for the dead host's other work to arrive. */
const GATHER_MS = 100;
/** How long a new suspect keeps other suspects waiting. Each further death doubles it, so that a slow crash is isolated too. */
const FIRST_TRIAL_MS = 5_000;
/** The longest time for which unsuspected work is held back before a suspect begins, and again after that. */
const MAX_HOLD_MS = 30_000;
const STORE_MS = 5_000; // how long a suspect waits until the other work has stored that a death does not count

/** One piece of work in a {@link Quarantine}. */
class Entry implements Permit {
  readonly work: StoredWork;
  pending: Promise<void> | undefined;
  state: "queued" | "running" | "ended" = "queued";
  readonly #changed: (entry: Entry, busier: number) => void;
  #waits = 0;
  #excuses = 0;
  #counts = true;
  #hasProgressed = false;
  #stored: Promise<unknown> | undefined;
  #resolve: (() => void) | undefined;

  constructor(work: StoredWork, changed: (entry: Entry, busier: number) => void) {
    this.work = work;
    this.#changed = changed;
  }

  get busy(): boolean {
    return this.state === "running" && this.#waits === 0;
  }

  run<T>(code: () => T): T {
    const around = currentWork();
    if (this.work.deaths === 0 && around.permit === undefined) return code();
    return around.with({ permit: this }).run(code);
  }

  end(): void {
    this.#set("ended", 0);
    this.#release();
  }

  idleUntil(outcome: Promise<unknown>): void {
    const resume = (): void => this.#set(this.state, this.#waits - 1);
    this.#set(this.state, this.#waits + 1);
    outcome.then(resume, resume);
  }

  excuseDeaths(): AsyncDisposable {
    this.#excuses++;
    void this.countDeath(false);
    return {
      [Symbol.asyncDispose]: async () => {
        if (--this.#excuses === 0) await this.countDeath(true);
      },
    };
  }

  noteProgress(): Promise<unknown> | undefined {
    // The first death always counts, so that work which has lost no host needs no further write.
    if (this.work.deaths === 0) return undefined;
    if (!this.#hasProgressed) this.#excuses++;
    this.#hasProgressed = true;
    return this.countDeath(false);
  }

  hold(): void {
    this.pending = new Promise((resolve) => (this.#resolve = resolve));
    void this.countDeath(false);
  }

  begin(after?: Promise<unknown>): void {
    this.#set("running", 0);
    if (this.pending) void Promise.all([after, this.countDeath(true)]).then(() => this.#release());
  }

  /** Never rejects: a failed write miscounts one death, and the work's own next write reports the fault. */
  countDeath(counts: boolean): Promise<unknown> | undefined {
    const { deaths, limit = MAX_DEATHS } = this.work;
    const isHarmless = deaths === 0 && limit >= MAX_DEATHS;
    if (counts === this.#counts || isHarmless) return this.#stored;
    this.#counts = counts;
    return (this.#stored = Promise.resolve(this.#stored)
      .then(() => (this.state === "ended" ? undefined : this.work.countDeath(counts)))
      .catch(() => undefined));
  }

  #set(state: Entry["state"], waits: number): void {
    const before = Number(this.busy);
    this.state = state;
    this.#waits = waits;
    this.#changed(this, Number(this.busy) - before);
  }

  #release(): void {
    this.pending = undefined;
    this.#resolve?.();
  }
}

interface Suspect {
  readonly entry: Entry;
  readonly name: string;
  readonly deaths: number;
  /** True if one more death ends the work. */
  readonly lastChance: boolean;
  /** When the suspect arrived, or, once it runs, when it began. */
  sinceMs: number;
}

/**
 * Keeps work that kills its process from taking other work with it. Work that has lost two hosts is a suspect. Suspects run in groups,
 * which shrink with each death, until one runs alone in the process (adaptive group testing). A death does not count against work that is
 * held back, so only the guilty work reaches its limit. Every wait is bounded, because a suspect may depend on the work that it holds back.
 */
export class Quarantine {
  readonly #log: Pick<Logger, "warn">;
  readonly #queued = new Map<Entry, Suspect>();
  readonly #running = new Map<Entry, Suspect>();
  /** The unsuspected work that waits while a suspect runs alone. */
  readonly #held = new Set<Entry>();
  /** The number of suspects that have arrived since the queue was last empty, by their deaths. */
  readonly #arrived = new Map<number, number>();
  /** The suspect that has the process to itself, or waits for the running work to end. */
  #alone: { readonly suspect: Suspect; untilMs: number } | undefined;
  #busy = 0;
  #timer: NodeJS.Timeout | undefined;
  #dueMs = Infinity;

  constructor(log: Pick<Logger, "warn">) {
    this.#log = log;
  }

  /** True while new work would have to wait, so that it is better left to other processes. */
  get closed(): boolean {
    return this.#alone !== undefined;
  }

  /** Asks for the permission to execute work. Work that has reached its limit gets it at once, because its caller only fails it. */
  admit(work: StoredWork): Permit {
    const entry = new Entry(work, this.#changed);
    const { deaths, limit = MAX_DEATHS } = work;
    const lastChance = deaths > 0 && deaths === limit - 1;
    const isSuspect = deaths >= SUSPECT_FROM || lastChance;
    if (deaths >= limit || !(isSuspect || this.closed)) entry.begin();
    else {
      entry.hold();
      if (isSuspect)
        this.#queue({ entry, name: work.describe(), deaths, lastChance, sinceMs: nowMs() });
      else this.#held.add(entry);
    }
    return entry;
  }

  #queue(suspect: Suspect): void {
    const { entry, deaths } = suspect;
    if (this.#queued.size === 0) this.#arrived.clear();
    this.#queued.set(entry, suspect);
    this.#arrived.set(deaths, (this.#arrived.get(deaths) ?? 0) + 1);
    this.#advanceAt(0);
  }

  readonly #changed = (entry: Entry, busier: number): void => {
    this.#busy += busier;
    if (this.#queued.size + this.#running.size === 0 && !this.closed) return;
    const matters = this.closed || this.#queued.has(entry) || this.#running.has(entry);
    if (entry.state === "ended")
      for (const all of [this.#queued, this.#running, this.#held]) all.delete(entry);
    if (matters) this.#advanceAt(0);
  };

  #advanceAt(dueMs: number): void {
    if (dueMs >= this.#dueMs) return;
    clearTimeout(this.#timer);
    this.#dueMs = dueMs;
    const advance = (): void => {
      this.#dueMs = Infinity;
      this.#advanceAt(this.#advanceAlone(nowMs()) ?? this.#advanceQueue(nowMs()));
    };
    this.#timer = setTimeout(advance, Math.max(0, dueMs - nowMs())).unref();
  }

  /** Returns the time at which to look again, or undefined if no suspect has the process to itself any more. */
  #advanceAlone(now: number): number | undefined {
    const alone = this.#alone;
    if (alone === undefined) return undefined;
    const { suspect } = alone;
    if (suspect.entry.state === "queued") {
      const tried = [...this.#running.keys()].filter((one) => one.busy).length; // it has waited for these already
      if (this.#busy > tried && now < alone.untilMs) return alone.untilMs;
      alone.untilMs = now + holdMs(suspect);
      this.#begin(suspect, now, "alone");
    }
    if (suspect.entry.busy && now < alone.untilMs) return alone.untilMs;
    this.#alone = undefined;
    for (const entry of this.#held) entry.begin();
    this.#held.clear();
    return undefined;
  }

  /** Begins the suspects whose turn has come. Returns the time at which to look again. */
  #advanceQueue(now: number): number {
    for (const next of [...this.#queued.values()].toSorted(byTurn)) {
      const { deaths, lastChance, sinceMs } = next;
      const gatheredMs = sinceMs + GATHER_MS * Math.min(deaths, MAX_DEATHS);
      if (now < gatheredMs) return gatheredMs;
      const endMs = (one: Suspect): number => one.sinceMs + Math.max(trialMs(one), trialMs(next));
      const rivals = [...this.#running.values()].filter(
        (one) => one.entry.busy && now < endMs(one),
      );
      const size = lastChance
        ? 1
        : Math.ceil(this.#arrived.get(deaths)! / 2 ** Math.min(deaths, MAX_DEATHS));
      if (rivals.length >= size || rivals.some((one) => one.deaths !== deaths || one.lastChance))
        return Math.min(...rivals.map(endMs));
      // Two deaths are often a coincidence, which must not stop the process's other work.
      if (lastChance || (size === 1 && deaths > SUSPECT_FROM)) {
        this.#alone = { suspect: next, untilMs: now + holdMs(next) };
        return now;
      }
      this.#begin(next, now, size === 1 ? "apart from other suspects" : `in a group of ${size}`);
    }
    return Infinity;
  }

  #begin(suspect: Suspect, now: number, how: string): void {
    const { entry, name, deaths } = suspect;
    this.#queued.delete(entry);
    // Excuse a waiting parent, and long work that has outlasted its last trial: both would reach their limits together with this suspect.
    const others = [...this.#queued.values(), ...this.#running.values()]
      .filter((one) => !one.entry.busy || (one.lastChance && suspect.lastChance))
      .map((one) => one.entry);
    const stored = [...others, ...this.#held].flatMap((one) => one.countDeath(false) ?? []);
    suspect.sinceMs = now;
    this.#running.set(entry, suspect);
    this.#log.warn({ deaths }, `${name} is suspected of ending its hosts, and runs ${how}`);
    entry.begin(settledWithin(Promise.all(stored), STORE_MS));
  }
}

function trialMs({ deaths }: Suspect): number {
  return FIRST_TRIAL_MS * 2 ** Math.max(0, Math.min(deaths, MAX_DEATHS) - SUSPECT_FROM);
}

function holdMs(suspect: Suspect): number {
  return Math.min(trialMs(suspect), MAX_HOLD_MS);
}

/** The least suspected goes first. Equals swap their order at each death, so that long work is not always under way when the guilty begins. */
function byTurn(a: Suspect, b: Suspect): number {
  return a.deaths - b.deaths || (a.name < b.name ? -1 : 1) * (a.deaths % 2 === 0 ? 1 : -1);
}
