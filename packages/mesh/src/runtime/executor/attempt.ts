import {
  arrivedAt,
  hasCountedCalls,
  lineageOf,
  packLineage,
  raceSignal,
  readLineage,
  toMeshError,
  isDoubtful,
  asOwnFailure,
  type AttemptFailure,
  type AttemptedWork,
  type GateResult,
  type Heritage,
  type MeshError,
  type NextAttempt,
  type PastFailure,
  type Permit,
  type RunningAttempt,
  type StoredWork,
  type WorkFacts,
  type WorkOutcome,
} from "@plexus/core";
import { newId, type Runtime } from "../runtime.ts";
import { Execution, type Supervisor } from "./execution.ts";
import type { Begin, LeaveCause, WorkItem, KindRules } from "./work-item.ts";

const LAST_STEP_MS = 1_000; // in a drain, the time that a handler gets to end after its last effect
const KEEP_MS = 1_000; // for the record of a handler's sends, before its work is returned

type Outcome = WorkOutcome | "left";

/** One attempt at a piece of stored work of any kind, from its gates to its stored outcome. */
export class Attempt<Item extends WorkItem<End>, End> implements AttemptedWork<End> {
  readonly item: Item;
  /** Set while the handler runs. */
  handler: Execution | undefined;
  readonly #runtime: Runtime;
  readonly #kind: KindRules<Item>;
  #ownPermit: Permit | undefined;
  #lineage: Heritage | undefined;
  #execution: Execution | undefined;
  /** The error with which an operator's stop has ended the work. */
  #stop: MeshError | undefined;
  #ending: Promise<unknown> | undefined;
  #leaving: Promise<void> | undefined;
  /** Set once a drain has canceled the handler. */
  #eviction: Promise<void> | undefined;
  #isHolding = false;
  #hasLeft = false;

  constructor(runtime: Runtime, kind: KindRules<Item>, item: Item) {
    this.#runtime = runtime;
    this.#kind = kind;
    this.item = item;
  }

  get released(): boolean {
    return this.#hasLeft || this.item.released;
  }

  /** Set while a handler that a drain has canceled still runs and keeps its key. Resolves when the work has left. */
  get held(): Promise<void> | undefined {
    return this.#isHolding && !this.released ? this.#eviction : undefined;
  }

  get permit(): Permit | undefined {
    return this.item.permit;
  }

  set permit(permit) {
    if (permit !== this.item.permit) this.item.permit = this.#ownPermit = permit;
  }

  end(): void {
    this.#ownPermit?.end();
    if (this.item.permit === this.#ownPermit) this.item.permit = undefined;
  }

  deathCount(): StoredWork | undefined {
    const count = this.item.deathCount();
    return count && { ...count, describe: () => this.item.facts().title };
  }

  lastFailure(): PastFailure | undefined {
    return this.item.history.at(-1);
  }

  /** The gate that enters the work on the way of its loop, and postpones it if that loop is paused. */
  checkLoop(): Promise<GateResult> | undefined {
    const { message, loop } = this.item;
    const { chains, halts } = this.#runtime;
    const lineage = (this.#lineage = arriving(message.lineage, loop.name));
    if (typeof lineage !== "object") return undefined;
    const place = readLineage(lineage);
    if (!place.loop?.counts) return undefined;
    if (!this.#kind.isStoppable && halts.stops.has(place.loop.id)) return undefined;
    const last = this.lastFailure() ?? (loop.wasAdmitted ? {} : undefined);
    return chains.loops.admit(place, last, loop.countReturn)?.then(
      (error) => {
        if (error?.code === "CANCELED") this.#stop = error;
        return error && { error, final: !error.retryable };
      },
      (thrown: unknown) => ({ error: toMeshError(thrown), accident: true }),
    );
  }

  /** The failure that ends the work if an operator has stopped its cascade. */
  checkStop(): AttemptFailure | undefined {
    if (this.#kind.isStoppable) this.#stop ??= this.#runtime.halts.stopCascade(this.item.message);
    return this.#stop && { error: this.#stop, final: true };
  }

  run(running: RunningAttempt): Outcome | Promise<Outcome> {
    const begin: Begin = (spec) => {
      const supervisor: Supervisor = {
        attempt: this.item.attempt,
        running,
        repeat: this.#repeatsCalls(spec.task !== undefined) ? newId() : undefined,
        lineage: this.#lineage,
        awaitsCanceled: this.#kind.awaitsCanceled,
        supervise: (execution, ending) => this.#supervise(execution, ending),
      };
      return (this.#execution = new Execution(spec, supervisor));
    };
    const outcome = this.item.run(begin);
    return outcome instanceof Promise
      ? outcome.then((one) => this.#read(one))
      : this.#read(outcome);
  }

  facts(error: MeshError): WorkFacts {
    const { name: kind, owner } = this.#kind;
    const { attempt, history } = this.item;
    const attemptReadAs = this.#execution?.attemptReadAs;
    return { ...this.item.facts(error), kind, owner, attempt, history, attemptReadAs };
  }

  isResult(error: MeshError): boolean {
    return error === this.#stop || this.item.isResult?.(error) === true;
  }

  complete(outcome: WorkOutcome): End | Promise<End> {
    return this.item.complete(outcome);
  }

  postpone(error: MeshError, next: NextAttempt, endWait?: () => void): End | Promise<End> {
    return this.item.postpone(error, next, endWait);
  }

  giveUp(error: MeshError): End | Promise<End> {
    return this.item.giveUp(error);
  }

  /** Evicts the handler as soon as that wastes no model call and no running effect. */
  handOn(reason: MeshError, letGo: AbortSignal): void {
    const { gate, scope } = this.handler!;
    const evict = (cause: LeaveCause) => void this.evict(reason, cause, letGo);
    if (gate.underway === 0) return scope.receiving ? undefined : evict("drain_timeout");
    gate.close(() => {
      if (gate.underway > 0) return;
      if (gate.held === 0) setTimeout(evict, LAST_STEP_MS, "drain_timeout").unref();
      else if (this.handler) evict("stopped");
      else if (!this.released) this.leave(reason, "stopped"); // a task's outbox passes the gate too
    });
  }

  /** Interrupts the handler for a drain. The work keeps its key until the handler ends, or `letGo` fires. */
  evict(reason: MeshError, cause: LeaveCause, letGo: AbortSignal): Promise<void> | undefined {
    const hold = async ({ handling }: Execution): Promise<void> => {
      this.#isHolding = true;
      await raceSignal(Promise.allSettled([handling]), letGo).catch(() => {
        const { link, log } = this.#runtime;
        const { title, fields } = this.item.facts();
        if (link.connected && !this.released)
          log.warn(fields, `${title} ignores its signal, and now loses its key`);
      });
      this.#isHolding = false;
    };
    return (this.#eviction ??= this.#interrupt(reason, cause, hold));
  }

  /** Interrupts the handler for a halt, unless a drain has done so. */
  halt(reason: MeshError): void {
    if (this.#eviction) return;
    const hold = () => (this.#kind.awaitsCanceled ? this.#ending : undefined);
    void this.#interrupt(reason, "halted", hold);
  }

  /**
   * Cancels the running handler, and then returns the work to its source.
   * @param hold resolves when the work may give up its key
   */
  #interrupt(
    reason: MeshError,
    cause: LeaveCause,
    hold: (execution: Execution) => Promise<unknown> | undefined,
  ): Promise<void> | undefined {
    if (this.handler === undefined || this.released) return undefined;
    const execution = this.handler;
    const { log } = this.#runtime;
    const { title, fields } = this.item.facts();
    if (cause === "drain_timeout" && !execution.scope.canceled)
      log.warn(fields, `the drain has run out of time, so ${title} is canceled, and runs again`);
    execution.scope.cancel(reason);
    execution.gate.refuse(reason);
    const leave = async (): Promise<void> => {
      if (this.item.holdsKey) await hold(execution);
      await execution.keepResults(undefined, KEEP_MS);
      if (this.released) return;
      this.leave(reason, cause);
      execution.abandon();
    };
    return (this.#leaving = leave());
  }

  leave(reason: MeshError, cause: LeaveCause): void {
    this.#hasLeft = true;
    this.item.leave(reason, cause);
    this.permit?.end();
  }

  async #supervise(execution: Execution, ending: Promise<WorkOutcome>): Promise<WorkOutcome> {
    const { name, owner } = this.#kind;
    // A task's slot measures the handler instead, so that its waits do not count.
    const ended = execution.task ? undefined : this.#runtime.metrics.work.running(name, owner);
    this.handler = execution;
    this.#ending = ending;
    let outcome = await ending;
    // A handler may return early because of its signal, so its success no longer counts.
    if (this.#leaving) {
      await this.#leaving;
      outcome = { error: execution.scope.canceled! };
    }
    this.handler = undefined;
    ended?.();
    return outcome;
  }

  #read(outcome: Outcome): Outcome | Promise<Outcome> {
    if (outcome === "left" || !("error" in outcome) || this.released) return outcome;
    const stop = this.checkStop();
    if (stop) return stop;
    // The doubt of a task that the handler has awaited is no doubt about its own records.
    if (isDoubtful(outcome.error)) return { error: asOwnFailure(outcome.error), final: true };
    return this.item.judge?.(outcome, this.#execution) ?? outcome;
  }

  /** True if an earlier execution has charged the count of calls that this one would use. */
  #repeatsCalls(isTask: boolean): boolean {
    const { attempt, wasInterrupted, message } = this.item;
    const last = this.lastFailure();
    if (wasInterrupted || last?.outage || last?.postponed) return true;
    // If the request begins with a task, each of its attempts begins a new count anyway.
    return attempt > 1 && (!isTask || hasCountedCalls(message.lineage));
  }
}

/** The lineage of a message that arrives at the handler with this name. */
function arriving(lineage: Heritage | undefined, name: string | undefined): Heritage | undefined {
  if (name === undefined) return lineage;
  const before = lineageOf({ lineage: lineage ?? 0 });
  const id = before.cascade?.id ?? before.loop?.id ?? `request:${newId()}`;
  const trail = typeof lineage === "object" ? readLineage(lineage).trail : [];
  return packLineage({ ...before, trail, loop: arrivedAt(name, id, before.loop) });
}
