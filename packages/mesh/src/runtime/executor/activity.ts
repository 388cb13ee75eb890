import type { NewEffect, PersonWait } from "@plexus/core";
import type { TimeLimits } from "./time-limits.ts";

/** Flags for what a handler or an effect has done that another execution would repeat. */
export interface Deeds {
  /** A repeat would pay again, as for a model call. */
  hasUnrecordedWork: boolean;
  /** Anything else is unsafe to repeat, such as a send without an id. */
  hasUnsafeWork: boolean;
}

/**
 * - `working`: something other than a question or a task is under way, and finishes first.
 * - `bound`: the handler only waits, but starting it again would repeat something.
 * - `asking`, `awaiting tasks`: it may leave its host.
 */
export type Mobility = "working" | "bound" | "asking" | "awaiting tasks";

/** Tracks what a running handler has under way, and what it waits for. */
export class Activity {
  /** These flags say whether the handler has done work outside its effects. */
  readonly deeds: Deeds = { hasUnrecordedWork: false, hasUnsafeWork: false };
  readonly #limits: TimeLimits | undefined;
  /** The effects that have begun and are not recorded yet, by their idempotency keys. */
  #unfinished: Map<string, Deeds> | undefined;
  #sends = 0;
  #personWaits: Set<PersonWait> | undefined;
  /** For each wait for a task, the keys of the effects around it. */
  #childWaits: Set<{ readonly effects: readonly string[] }> | undefined;
  #pause: Disposable | undefined;

  constructor(limits: TimeLimits | undefined) {
    this.#limits = limits;
  }

  /** The handler's waits for a person or a time that are not over. */
  get personWaits(): PersonWait[] {
    return [...(this.#personWaits ?? [])];
  }

  /** @param effect the key of an unfinished effect, or undefined for the handler itself */
  deedsOf(effect: string | undefined): Deeds | undefined {
    return effect === undefined ? this.deeds : this.#unfinished?.get(effect);
  }

  /** Counts a call or a command as under way, until the returned function is called. */
  beginSend(): () => void {
    this.#sends++;
    this.#updatePause();
    return () => {
      this.#sends--;
      this.#updatePause();
    };
  }

  /** Counts an effect as under way until `record` has settled. @param outer the key of the effect around it */
  carryOut(
    effect: NewEffect,
    outer: string | undefined,
    record: (effect: NewEffect) => Promise<unknown>,
  ): Promise<unknown> {
    const unfinished = (this.#unfinished ??= new Map());
    const deeds = { hasUnrecordedWork: false, hasUnsafeWork: false };
    let own = "";
    const run = (key: string) => {
      unfinished.set((own = key), deeds);
      this.#updatePause();
      return effect.run(key);
    };
    const finished = (): void => {
      unfinished.delete(own);
      this.#updatePause();
    };
    // Another execution runs a failed effect again, unless an effect around it is recorded.
    const failed = (): void => {
      finished();
      const around = this.deedsOf(outer);
      if (around === undefined) return;
      around.hasUnsafeWork ||= deeds.hasUnsafeWork;
      around.hasUnrecordedWork ||= deeds.hasUnrecordedWork;
    };
    const recording = record({ ...effect, run });
    recording.then(finished, failed);
    return recording;
  }

  awaitPerson<T>(wait: PersonWait, answer: Promise<T>): Promise<T> {
    const open = (this.#personWaits ??= new Set()).add(wait);
    return answer.finally(() => open.delete(wait));
  }

  /** @param effects the keys of the effects around the wait */
  async awaitChild<T>(outcome: Promise<T>, effects: readonly string[]): Promise<T> {
    const wait = { effects };
    const open = (this.#childWaits ??= new Set()).add(wait);
    this.#updatePause();
    try {
      return await outcome;
    } finally {
      open.delete(wait);
      this.#updatePause();
    }
  }

  /**
   * The one rule for when a handler may leave its host before it has ended, in a drain or to wait
   * at the broker: it merely waits, and starting it again repeats nothing.
   * @param waits the numbers of all its open waits, and of those for a task
   * @param effects the number of effects that are under way
   */
  mobility(waits: { readonly all: number; readonly tasks: number }, effects: number): Mobility {
    const questions = this.personWaits;
    // An effect that is blocked on a question starts again from its first line.
    const keys = questions.flatMap((wait) => wait.effects);
    const blocked = new Set(keys.flatMap((key) => this.deedsOf(key) ?? []));
    const otherWaits = waits.all - waits.tasks - questions.length;
    if (this.#sends > 0 || effects - blocked.size + otherWaits > 0) return "working";
    if (questions.length + waits.tasks === 0) return "working";
    if ([this.deeds, ...blocked].some((one) => one.hasUnrecordedWork || one.hasUnsafeWork))
      return "bound";
    return questions.length > 0 ? "asking" : "awaiting tasks";
  }

  /** Pauses the timeout while the handler waits for tasks, and no call or effect runs beside them. */
  #updatePause(): void {
    if (this.#onlyAwaitsChildren()) this.#pause ??= this.#limits?.pause();
    else {
      this.#pause?.[Symbol.dispose]();
      this.#pause = undefined;
    }
  }

  #onlyAwaitsChildren(): boolean {
    const waits = this.#childWaits;
    if (!waits?.size || this.#sends > 0) return false;
    const isBlocked = (key: string) => waits.values().some((one) => one.effects.includes(key));
    return this.#unfinished?.keys().every(isBlocked) ?? true;
  }
}
