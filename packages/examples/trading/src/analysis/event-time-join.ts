import { monthIndex } from "../base/calendar.ts";
import type { FundamentalView } from "./fundamental-view.ts";
import { MonthlyViews, neededMonth, type Views } from "./monthly-views.ts";
import type { SentimentView } from "./sentiment-view.ts";
import type { TechnicalSignal } from "./technical-signal.ts";

/** The input of a strategy: the signal of a bar in month M and the views as of month M - 1. */
export interface JoinedInput<Signal extends TechnicalSignal = TechnicalSignal> extends Views {
  readonly signal: Signal;
}

export interface EventTimeJoinOptions {
  /** Maximum number of signals waiting for views, across all symbols. `room` applies backpressure at half this number. */
  readonly maxBuffered?: number;
  /** How many months of the analysts' views are kept. A signal that needs an older month is dropped as late. */
  readonly maxMonths?: number;
}

/** Counters of the join of signals and monthly views. All but `joined` and `buffered` stay 0 on a healthy feed. */
export interface EventTimeJoinStats {
  joined: number;
  /** The number of signals that are waiting for the analysts' views of their month. */
  buffered: number;
  /** Signals dropped because the buffer was full. */
  overflowed: number;
  /** Signals dropped because the views they need are gone or never existed. */
  late: number;
  duplicateSignals: number;
  duplicateViews: number;
  /** Sequence numbers that were skipped: signals that never came. */
  missing: number;
}

/**
 * Joins signals and views by event time, so that the result does not depend on arrival order. A signal of month M is emitted with exactly
 * the views as of M - 1, after all earlier signals of its symbol.
 * Signals of one symbol must be pushed in order. Views may come in any order. Each push returns the inputs that became ready.
 */
export class EventTimeJoin<Signal extends TechnicalSignal = TechnicalSignal> {
  readonly #stats: EventTimeJoinStats = {
    joined: 0,
    buffered: 0,
    overflowed: 0,
    late: 0,
    duplicateSignals: 0,
    duplicateViews: 0,
    missing: 0,
  };
  readonly #views: MonthlyViews;
  readonly #maxBuffered: number;
  readonly #nextSeq = new Map<string, number>();
  readonly #queues = new Map<string, Signal[]>();
  /** Waiting symbols, keyed by the month that each symbol's oldest buffered signal needs. */
  readonly #waiting = new Map<number, Set<string>>();
  #room: PromiseWithResolvers<void> | undefined;

  constructor({ maxBuffered = 100_000, maxMonths = 2_400 }: EventTimeJoinOptions = {}) {
    this.#maxBuffered = maxBuffered;
    this.#views = new MonthlyViews(maxMonths);
  }

  get stats(): Readonly<EventTimeJoinStats> {
    return this.#stats;
  }

  /** Returns a promise if the buffer is at least half full (backpressure). The promise resolves once the buffer is below half. */
  room(): Promise<void> | undefined {
    if (this.#stats.buffered < this.#maxBuffered / 2) return undefined;
    this.#room ??= Promise.withResolvers();
    return this.#room.promise;
  }

  pushSignal(signal: Signal): JoinedInput<Signal>[] {
    const { symbol, seq } = signal;
    const next = this.#nextSeq.get(symbol) ?? 0;
    if (seq < next) {
      this.#stats.duplicateSignals += 1;
      return [];
    }
    const queue = this.#queues.get(symbol);
    if (queue !== undefined && this.#stats.buffered >= this.#maxBuffered) return this.#overflow();
    const step = queue === undefined ? this.#join(signal) : "wait";
    if (step === "wait" && this.#stats.buffered >= this.#maxBuffered) return this.#overflow();
    this.#stats.missing += seq - next;
    this.#nextSeq.set(symbol, seq + 1);
    if (step === "late") return [];
    if (step !== "wait") return [step];
    this.#stats.buffered += 1;
    if (queue === undefined) {
      this.#queues.set(symbol, [signal]);
      this.#wait(symbol, neededMonth(signal));
    } else {
      queue.push(signal);
    }
    return [];
  }

  pushFundamental(view: FundamentalView): JoinedInput<Signal>[] {
    const month = monthIndex(view.asOf);
    return this.#release(month, this.#views.add(month, "fundamental", view));
  }

  pushSentiment(view: SentimentView): JoinedInput<Signal>[] {
    const month = monthIndex(view.asOf);
    return this.#release(month, this.#views.add(month, "sentiment", view));
  }

  /** Drains the symbols that were waiting for this month, or for a month that can no longer arrive. */
  #release(month: number, isNew: boolean): JoinedInput<Signal>[] {
    const ready: JoinedInput<Signal>[] = [];
    if (!isNew) {
      this.#stats.duplicateViews += 1;
      return ready;
    }
    // Collect the due symbols first, because draining adds entries to `#waiting`.
    const { oldest } = this.#views;
    const due = [...this.#waiting].filter(([waited]) => waited === month || waited < oldest);
    for (const [waited, symbols] of due) {
      this.#waiting.delete(waited);
      for (const symbol of symbols) this.#drain(symbol, ready);
    }
    if (this.#room !== undefined && this.#stats.buffered < this.#maxBuffered / 2) {
      this.#room.resolve();
      this.#room = undefined;
    }
    return ready;
  }

  #drain(symbol: string, ready: JoinedInput<Signal>[]): void {
    const queue = this.#queues.get(symbol) ?? [];
    let done = 0;
    for (const signal of queue) {
      const step = this.#join(signal);
      if (step === "wait") {
        this.#wait(symbol, neededMonth(signal));
        break;
      }
      if (step !== "late") ready.push(step);
      done += 1;
    }
    this.#stats.buffered -= done;
    if (done === queue.length) this.#queues.delete(symbol);
    else queue.splice(0, done);
  }

  #join(signal: Signal): JoinedInput<Signal> | "late" | "wait" {
    const month = neededMonth(signal);
    const views = this.#views.get(month);
    if (views !== undefined) {
      this.#stats.joined += 1;
      return { signal, fundamental: views.fundamental, sentiment: views.sentiment };
    }
    if (month >= this.#views.oldest) return "wait";
    this.#stats.late += 1;
    return "late";
  }

  #overflow(): JoinedInput<Signal>[] {
    this.#stats.overflowed += 1;
    return [];
  }

  #wait(symbol: string, month: number): void {
    this.#waiting.getOrInsertComputed(month, () => new Set()).add(symbol);
  }
}
