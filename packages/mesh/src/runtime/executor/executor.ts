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
  type Wait,
} from "@plexus/core";
import { keyHold, watchForBroker, type DrainLimits } from "../../base/drain-limits.ts";
import type { Runtime } from "../runtime.ts";
import { Attempt } from "./attempt.ts";
import type { WorkItem, KindRules } from "./work-item.ts";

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
  /** When the drain began, in ms since the epoch. */
  #drainedAt: number | undefined;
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
   * rest, and returns their work to its source. Work keeps its key until its handler has ended,
   * which may be after this has resolved: see {@link held}.
   * @param idle resolves when the caller has no more work in hand
   * @returns false if time has run out, so that the caller must return what it still has
   */
  async drain(reason: MeshError, limits: DrainLimits, idle: Promise<unknown>): Promise<boolean> {
    const { link, heldKeys } = this.#runtime;
    const { workMs, effectsMs } = limits;
    this.#drainedAt = Date.now();
    this.#drainReason = reason;
    this.#draining.abort();
    for (const attempt of this.#attempts)
      if (attempt.permit?.pending) attempt.leave(reason, "stopped");
    const reached = watchForBroker(link, workMs);
    if (await settledWithin(idle, workMs)) return true;
    this.#isOverdue = true;
    const givingUp = new AbortController();
    const letGo = AbortSignal.any([givingUp.signal, heldKeys.closed]);
    if (effectsMs > workMs && reached()) {
      for (const attempt of this.#handling) attempt.handOn(reason, letGo);
      if (await settledWithin(idle, effectsMs - workMs)) return true;
    }
    // Without a broker, this process can neither keep a key nor record a result.
    if (!link.connected) givingUp.abort();
    const evict = async (attempt: Attempt<Item, End>): Promise<void> => {
      const left = attempt.evict(reason, "drain_timeout", letGo);
      if (left === undefined || (await settledWithin(left, keyHold.ms))) return;
      if (this.#kind.isLocal) givingUp.abort();
      else if (attempt.held) return this.#warnOfHold(attempt.item);
      // Work that another process has taken meanwhile has no key to hold, and its handler may never end.
      if (!attempt.released) await left;
    };
    await Promise.all(this.#handling.map(evict));
    return false;
  }

  /**
   * Set while a handler that the drain has canceled keeps its key. Resolves when all such work has
   * left. Until then the caller must keep its heartbeats and leases, by `HeldKeys.afterRelease`.
   */
  get held(): Promise<unknown> | undefined {
    const held = this.#handling.flatMap((attempt) => attempt.held ?? []);
    return held.length > 0 ? Promise.all(held) : undefined;
  }

  /** The wait of the work behind a held key, for the report of waits. */
  get wait(): Wait | undefined {
    const isHeld = this.#handling.some(({ held }) => held !== undefined);
    return isHeld ? { reason: "slow handler", since: this.#drainedAt } : undefined;
  }

  #warnOfHold(item: Item): void {
    const { title, fields } = item.facts();
    const text = `${title} ignores its signal, and keeps its key until its handler ends or the mesh closes. End the process to free the key`;
    this.#runtime.log.warn(fields, text);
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
    const { owner, halts: obeys } = this.#kind;
    const ofProcess = obeys === "process" ? halts.stopProcess() : undefined;
    for (const attempt of this.#handling) {
      const halt = obeys === "capability" ? halts.stop(owner, attempt.item.name) : ofProcess;
      const stop = attempt.checkStop();
      if (halt) attempt.halt(halt);
      else if (stop) attempt.handler?.scope.cancel(stop.error);
    }
  }
}
