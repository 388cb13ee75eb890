import {
  MAX_DEATHS,
  ON_WAIT,
  isDoubtful,
  keptOf,
  patienceOf,
  raceSignal,
  sleep,
  type WorkOutcome,
  type MeshError,
  type NextAttempt,
  type Permit,
  type StoredWork,
  type WorkFacts,
  type PastFailure,
  type RunningAttempt,
  runAttempt,
  type AttemptedWork,
  type Gates,
  isMeshError,
} from "@plexus/core";
import { isStopped } from "../../runtime/chains/chain-rules.ts";
import {
  Scope,
  type Context,
  type Handled,
  type TaskContext,
} from "../../runtime/handler-context.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { FollowerLetter } from "./follower-letter.ts";
import { personalKeyOf, type JournalEvent, type StoredRecord } from "./record.ts";
import { runHandler } from "../../runtime/attempts/run-handler.ts";
import type { WorkEffects } from "../../runtime/sends/work-effects.ts";

/** A handler with its types erased. */
export type FollowHandler = (
  event: JournalEvent,
  context: Context & Pick<TaskContext, "effect">,
) => unknown;

/** The stored number of processes that have died over a named follower's next event. */
export interface DeathCount extends Pick<StoredWork, "countDeath"> {
  deaths: number;
  /** Call it before the handler. Returns a promise if a death would not yet count against this event. */
  begin(): Promise<void> | undefined;
}

const RETRY = { attempts: 10, backoff: { firstMs: 100, maxMs: 10_000, factor: 2 } };
/** The pause after a chain's limit has stopped the handler. It is long because each attempt may pay for a model and fail again. */
const STOPPED_MS = 3_600_000;

/** The follower whose handler an event goes to. */
export interface EventFollower {
  readonly runtime: Runtime;
  readonly journal: string;
  /** The name of the journal, followed by that of the follower if it has one. */
  readonly owner: string;
  readonly handler: FollowHandler;
  readonly stopping: AbortSignal;
  /** This and `count` are undefined for a follower without a name, which ends with its process. */
  readonly letter: FollowerLetter | undefined;
  readonly count: DeathCount | undefined;
}

const GATES: Gates<EventAttempts> = { claim: [awaitResume], prepare: [storePosition] };

/** The attempts at one event. A follower skips only an event whose doubtful dead letter is discarded. */
export class EventAttempts implements AttemptedWork<boolean> {
  readonly follower: EventFollower;
  permit: Permit | undefined;
  /** The scope of the running handler. */
  scope: Scope | undefined;
  readonly effects: WorkEffects;
  readonly #record: StoredRecord;
  readonly #event: JournalEvent;
  #handled: Handled;
  #attempt = 1;
  #history: WorkFacts["history"] = [];
  /** Aborts when an operator retries the dead letter. */
  #retried: AbortController | undefined;
  /** False from an operator's retry until the attempt that follows it. */
  #isAutomatic = true;
  #isBroken = false;
  /** True if the event has just become a doubtful dead letter. */
  #isHeld = false;

  constructor(
    follower: EventFollower,
    event: JournalEvent,
    record: StoredRecord,
    handled: Handled,
    isFirst: boolean,
  ) {
    this.follower = follower;
    this.#event = event;
    this.#record = record;
    this.#handled = handled;
    this.effects = follower.runtime.workEffects({
      kind: "follower",
      owner: follower.owner,
      source: `journal:${follower.journal}`,
      key: `${event.id} ${event.sequence} ${event.at}`, // an append's id may be used again
      name: "event",
      partition: 0,
      isStored: follower.letter !== undefined,
      isInherited: isFirst && follower.letter !== undefined,
      hasEnded: () => follower.stopping.aborted && this.scope?.signal.aborted !== false,
    });
  }

  /** A handler that ends during a drain still completes its event. */
  get released(): boolean {
    return this.follower.stopping.aborted && this.scope === undefined;
  }

  /** Returns false if the follower was stopped before the handler succeeded. */
  async untilHandled(): Promise<boolean> {
    while (!this.released) {
      try {
        const discarding = this.#isDiscarded();
        if (discarding && (await discarding)) return this.complete();
        if (await runAttempt(this.follower.runtime, this, GATES)) return true;
      } finally {
        this.#endExecution();
      }
    }
    return false;
  }

  #isDiscarded(): Promise<boolean> | false {
    const { letter, stopping } = this.follower;
    const wasHeld = this.#isHeld;
    this.#isHeld = false;
    const mayBeHeld = letter !== undefined && (wasHeld || this.effects.wasBegun());
    if (!mayBeHeld) return false;
    const read = async () =>
      (await mayBeHeld) && letter.isDiscarded(this.#event, wasHeld, stopping);
    return raceSignal(read(), stopping);
  }

  /** Ends the pause, and leaves the event's chain, which would refuse the handler again. */
  retryNow(): void {
    this.#isAutomatic = false;
    this.#handled = { ...this.#handled, lineage: undefined };
    (this.#retried ??= new AbortController()).abort();
  }

  deathCount(): StoredWork | undefined {
    const { count } = this.follower;
    if (count === undefined) return undefined;
    return {
      deaths: count.deaths,
      describe: () => this.facts().title,
      countDeath: (counts) => count.countDeath(counts),
    };
  }

  async run(attempt: RunningAttempt): Promise<WorkOutcome | "left"> {
    const { runtime, journal, owner, handler, stopping, letter, count } = this.follower;
    const { metrics, log, halts } = runtime;
    const scope = (this.scope = new Scope(this.#handled, Infinity, log));
    scope.runningAttempt = attempt;
    scope.onWait = ON_WAIT.patient;
    scope.recorded = this.effects.begin(scope, {
      attempt: this.#attempt,
      isAutomatic: this.#isAutomatic,
      personalKey: () => personalKeyOf(runtime.personalKeys, this.#record),
    });
    this.#isAutomatic = true;
    const ended = metrics.work.running("follower", owner);
    const unwatch = halts.watch(() => {
      const halted = letter && halts.stopProcess();
      if (halted) scope.cancel(halted);
    });
    const outcome = await runHandler(scope, handler, this.#event);
    unwatch();
    ended();
    if (!("error" in outcome)) return outcome;
    // Each retry would be refused too, and would hold up all later events.
    if (halts.stopCascade(scope) && hasCancellation(outcome.error)) {
      log.warn(
        { ...this.facts().fields, err: outcome.error },
        "a stopped cascade has cut a follower's handler short",
      );
      return { value: undefined };
    }
    this.#endExecution();
    if (stopping.aborted || (letter && halts.ofProcess)) return "left";
    if (count?.deaths) void count.countDeath(false); // the event only waits until its next attempt
    metrics.handlerErrors.with({ topic: journal }).value++;
    this.#isBroken = outcome.error === scope.broken;
    return { error: outcome.error, accident: !this.#isBroken && !isDoubtful(outcome.error) };
  }

  lastFailure(): PastFailure | undefined {
    return this.#history.at(-1);
  }

  facts(): WorkFacts {
    const { journal, owner } = this.follower;
    const { sequence } = this.#event;
    return {
      kind: "follower",
      owner,
      title: `event ${sequence} of follower ${owner}`,
      fields: { journal, sequence },
      attempt: this.#attempt,
      history: this.#history,
      patience: patienceOf("nobody", RETRY),
    };
  }

  complete(): boolean {
    this.follower.letter?.drop();
    this.effects.unpin();
    return true;
  }

  async postpone({ code }: MeshError, next: NextAttempt, endWait?: () => void): Promise<boolean> {
    this.#attempt = next.attempt;
    this.#history = [{ code, ...keptOf(next) }];
    await this.#pause(next.delayMs, endWait);
    return false;
  }

  /** Stores the dead letter. The event gets another try after a pause, or from an operator. */
  async giveUp(error: MeshError): Promise<boolean> {
    const { runtime, owner, stopping, letter, count } = this.follower;
    // No attempt can pass a refused send or a repeated key, and no operator reaches this follower.
    if (!letter && this.#isBroken) throw error;
    if (letter && isDoubtful(error)) {
      this.#isHeld = await raceSignal(letter.hold(this.#event, error), stopping);
      if (this.#isHeld) return false;
    }
    const isDeadly = count !== undefined && count.deaths >= MAX_DEATHS;
    const attempts = isDeadly ? count.deaths : this.#attempt++;
    if (letter) await raceSignal(letter.store(this.#event.sequence, error, attempts), stopping);
    const isCostly = isDeadly || (isStopped(error) && this.#handled.lineage);
    const delayMs = isCostly ? STOPPED_MS : RETRY.backoff.maxMs;
    await this.#pause(delayMs, runtime.metrics.work.waiting("follower", owner, { delayMs }));
    // A leader that a deploy stops leaves that try to the next one, whose code may be mended.
    if (isDeadly) count.deaths = MAX_DEATHS - 1;
    return false;
  }

  async #pause(ms: number, endWait: (() => void) | undefined): Promise<void> {
    const { signal } = (this.#retried ??= new AbortController());
    await sleep(ms, AbortSignal.any([this.follower.stopping, signal])).catch(() => undefined);
    this.#retried = undefined;
    endWait?.();
  }

  #endExecution(): void {
    this.permit?.end();
    this.permit = undefined;
    this.scope = undefined;
  }
}

/** True if an error or one of its causes is `CANCELED`. */
function hasCancellation(error: Error): boolean {
  const causes = new Set([error]);
  for (const { cause } of causes) if (cause instanceof Error) causes.add(cause);
  return [...causes].some((one) => isMeshError(one, "CANCELED"));
}

function awaitResume({ follower }: EventAttempts): Promise<"left"> | undefined {
  const { halts } = follower.runtime;
  if (!follower.letter || !halts.ofProcess) return undefined;
  return halts.changed(follower.stopping).then(() => "left");
}

function storePosition({ follower }: EventAttempts): Promise<void> | undefined {
  const storing = follower.count?.begin();
  return storing && raceSignal(storing, follower.stopping);
}
