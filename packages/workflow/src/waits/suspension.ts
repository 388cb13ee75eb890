import { afterMicrotasks, allowUnhandled, type EnclosingEffect } from "@plexus/core";
import type { Wait } from "../model/run.ts";
import type { Waiting } from "./answers.ts";

/** Thrown by a wait to unwind the node. Catching it changes nothing, because the wait is already registered. */
export class Suspension extends Error {
  override readonly name = "Suspension";
  /** True if a wait threw this. False if an effect was postponed because another branch is waiting. */
  readonly ofWait: boolean;

  constructor(message: string, ofWait = false) {
    super(message);
    this.ofWait = ofWait;
    allowUnhandled(this);
  }
}

interface First {
  readonly waiting: Waiting;
  readonly wait: Wait;
}

/** The waits that have thrown to suspend the node during one attempt. The node is woken for the first of them. */
export class Suspensions {
  readonly first: First;
  readonly #node: string;
  readonly #thrown: Suspension[] = [];
  #reachedNode = false;
  /** True until the code that has called the first wait awaits something. */
  isInFirstTurn = true;

  constructor(node: string, first: First) {
    this.#node = node;
    this.first = first;
    queueMicrotask(() => (this.isInFirstTurn = false));
  }

  /** Creates the error for a wait to throw. The enclosing effects get no result, even if they catch the error. */
  add(enclosing: EnclosingEffect | undefined): Suspension {
    const suspension = new Suspension(`node ${this.#node} waits`, true);
    this.discardResults(enclosing);
    this.#thrown.push(suspension);
    return suspension;
  }

  /** Keeps an effect and those around it from recording a result, which would rest on a missing answer. */
  discardResults(innermost: EnclosingEffect | undefined): void {
    // They get a separate error, so that it is not mistaken for the wait's own suspension going uncaught.
    for (let running = innermost; running; running = running.parent) {
      running.suspension ??= new Suspension(`node ${this.#node} waits`, true);
    }
  }

  /** Notes the error that the node's function threw, to detect whether the first suspension went uncaught. */
  reached(error: unknown): void {
    if (error === this.#thrown[0]) this.#reachedNode = true;
  }

  /**
   * Whether an effect that was called after a wait threw may start. Other branches may continue while one waits. But code that has caught a
   * suspension, as `Promise.any` and `allSettled` do, would record results that are based on a missing answer.
   * @param wasInFirstTurn {@link isInFirstTurn} at the time of the effect's call
   */
  async allows(wasInFirstTurn: boolean): Promise<boolean> {
    await new Promise<void>(afterMicrotasks);
    return this.#reachedNode && (wasInFirstTurn || this.#thrown.length === 1);
  }
}
