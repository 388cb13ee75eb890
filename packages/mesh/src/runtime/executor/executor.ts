import {
  ChurnSet,
  concludeAttempt,
  runAttempt,
  settledWithin,
  type AttemptFailure,
  type Gate,
  type GateResult,
  type Gates,
  type MeshError,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { keyHold, watchForBroker, type DrainLimits } from "../../base/drain-limits.ts";
import type { Runtime } from "../runtime.ts";
import { Attempt } from "./attempt.ts";
import type { LeaveCause, WorkItem, KindRules } from "./work-item.ts";

/**
 * Executes the stored work of one worker, subscription, partition or follower. It applies the rules
 * for deaths, loops, stops, halts, retries and drains, which are the same for every kind.
 */
export class Executor<Item extends WorkItem<End>, End = void> {
  readonly #runtime: Runtime;
  readonly #kind: KindRules<Item>;
  readonly #gates: Gates<Attempt<Item, End>>;
  readonly #attempts = new ChurnSet<Attempt<Item, End>>();
  readonly #draining = new AbortController();
  #drainReason: MeshError | undefined;
  /** True once a drain has run out of time, after which no handler starts. */
  #isOverdue = false;
  #ignoreHalts: (() => void) | undefined;

  constructor(runtime: Runtime, kind: KindRules<Item>) {
    this.#runtime = runtime;
    this.#kind = kind;
    const { claim = [], read = [], prepare = [] } = kind.gates;
    const ofItem = (gate: Gate<Item>) => (attempt: Attempt<Item, End>) => gate(attempt.item);
    this.#gates = {
      claim: claim.map(ofItem),
      prepare: [
        ...read.map(ofItem),
        (attempt) => attempt.checkLoop(),
        ...prepare.map(ofItem),
        (attempt) => this.#mayStart(attempt),
        (attempt) => attempt.checkStop(),
      ],
    };
  }

  /**
   * Makes one attempt, and has the item complete, postpone or give up its work. Resolves with what
   * the item has returned for that, or with undefined if the work has left this process.
   */
  async execute(item: Item): Promise<End | undefined> {
    const attempt = new Attempt<Item, End>(this.#runtime, this.#kind, item);
    this.#attempts.add(attempt);
    this.#ignoreHalts ??= this.#runtime.halts.watch(() => this.#obeyHalts());
    try {
      return await runAttempt<End, Attempt<Item, End>>(this.#runtime, attempt, this.#gates);
    } finally {
      attempt.end();
      this.#attempts.delete(attempt);
      if (this.#attempts.size === 0) {
        this.#ignoreHalts?.();
        this.#ignoreHalts = undefined;
      }
    }
  }

  /** Ends an attempt with a failure that has happened outside its handler. */
  fail(item: Item, failure: AttemptFailure): End | Promise<End> {
    const attempt = new Attempt<Item, End>(this.#runtime, this.#kind, item);
    return concludeAttempt(this.#runtime, attempt, failure);
  }

  /**
   * Waits for the running handlers, and then for their effects and model calls. It cancels the
   * rest, and returns their work to its source. Work keeps its key until its handler has ended.
   * @param idle resolves when the caller has no more work in hand
   * @returns false if time has run out, so that the caller must return what it still has
   */
  async drain(reason: MeshError, limits: DrainLimits, idle: Promise<unknown>): Promise<boolean> {
    const { link } = this.#runtime;
    const { workMs, effectsMs } = limits;
    const untilMs = nowMs() + effectsMs;
    this.#drainReason = reason;
    this.#draining.abort();
    for (const attempt of this.#attempts)
      if (attempt.permit?.pending) attempt.leave(reason, "stopped");
    const reached = watchForBroker(link, workMs);
    if (await settledWithin(idle, workMs)) return true;
    this.#isOverdue = true;
    const interrupt = (attempt: Attempt<Item, End>, cause: LeaveCause) => {
      // Without a broker, this process can neither keep a key nor record a result.
      const holdMs = Math.max(reached() ? untilMs - nowMs() : 0, link.connected ? keyHold.ms : 0);
      return attempt.interrupt(reason, cause, holdMs);
    };
    if (effectsMs > workMs && reached()) {
      for (const attempt of this.#handling)
        attempt.handOn(reason, (why) => void interrupt(attempt, why));
      if (await settledWithin(idle, effectsMs - workMs)) return true;
    }
    await Promise.all(this.#handling.map(async (attempt) => interrupt(attempt, "drain_timeout")));
    return false;
  }

  get #handling(): Attempt<Item, End>[] {
    return [...this.#attempts].filter(({ handler }) => handler);
  }

  /** The last gate before the handler. During a halt of the process, the work waits here. */
  #mayStart(attempt: Attempt<Item, End>): GateResult | Promise<GateResult> {
    const { halts } = this.#runtime;
    const isHalted = this.#kind.halts === "process" && halts.ofProcess !== undefined;
    if (this.#drainReason && (isHalted || this.#isOverdue))
      return attempt.leave(this.#drainReason, "stopped");
    return isHalted ? this.#awaitResume(attempt).then(() => this.#mayStart(attempt)) : undefined;
  }

  async #awaitResume({ permit }: Attempt<Item, End>): Promise<void> {
    await using _ = permit?.excuseDeaths();
    const changed = this.#runtime.halts.changed(this.#draining.signal);
    permit?.idleUntil(changed);
    await changed;
  }

  #obeyHalts(): void {
    const { halts } = this.#runtime;
    const { owner, halts: obeys, awaitsCanceled } = this.#kind;
    const ofProcess = obeys === "process" ? halts.stopProcess() : undefined;
    for (const attempt of this.#handling) {
      const halt = obeys === "capability" ? halts.stop(owner, attempt.item.name) : ofProcess;
      const stop = attempt.checkStop();
      if (halt) void attempt.interrupt(halt, "halted", awaitsCanceled ? Infinity : 0);
      else if (stop) attempt.handler?.scope.cancel(stop.error);
    }
  }
}
