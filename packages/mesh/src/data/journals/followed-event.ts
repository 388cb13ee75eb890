import {
  MAX_DEATHS,
  ON_WAIT,
  patienceOf,
  raceSignal,
  sleep,
  isMeshError,
  lineageOf,
  isDoubtful,
  type WorkOutcome,
  type MeshError,
  type NextAttempt,
  type Permit,
  type StoredWork,
  type PastFailure,
  type Handled,
  type AttemptFailure,
  type Scope,
  type Wait,
  waitAfter,
} from "@plexus/core";
import { isStopped } from "../../runtime/chains/chain-rules.ts";
import { HandlerContext, type Context, type TaskContext } from "../../runtime/handler-context.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { FollowerLetter } from "./follower-letter.ts";
import { personalKeyOf, type JournalEvent, type StoredRecord } from "./record.ts";
import type { WorkRecords } from "../../runtime/work-records.ts";
import type { Execution } from "../../runtime/executor/execution.ts";
import { Executor } from "../../runtime/executor/executor.ts";
import type { Begin, ItemFacts, WorkItem } from "../../runtime/executor/work-item.ts";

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

/** The next step of a follower after an attempt. */
type Next = "handled" | { readonly pauseMs: number; readonly endWait: (() => void) | undefined };

export type FollowerExecutor = Executor<FollowedEvent, Next>;

/** @param isNamed false for a follower that ends with its process, which no halt holds */
export function followerExecutor(
  runtime: Runtime,
  owner: string,
  isNamed: boolean,
): FollowerExecutor {
  return new Executor<FollowedEvent, Next>(runtime, {
    name: "follower",
    owner,
    halts: isNamed ? "process" : "none",
    isStoppable: false,
    awaitsCanceled: true,
    gates: { claim: [(event) => event.recall()], read: [storePosition] },
  });
}

/** One event of a follower, through all its attempts. A follower skips only an event whose doubtful dead letter is discarded. */
export class FollowedEvent implements WorkItem<Next> {
  readonly holdsKey = true;
  readonly follower: EventFollower;
  readonly records: WorkRecords;
  /** True for the first event of a leader, which the leader before it may have begun. */
  readonly wasInterrupted: boolean;
  message: Handled;
  permit: Permit | undefined;
  readonly #record: StoredRecord;
  readonly #event: JournalEvent;
  /** The scope of the running handler. */
  #scope: Scope | undefined;
  /** Aborts when an operator retries the dead letter, or gives an order on a paused loop. */
  #woken: AbortController | undefined;
  /** False from an operator's retry until the attempt that follows it. */
  #isAutomatic = true;
  #isBroken = false;
  /** True if the event has just become a doubtful dead letter. */
  #isHeld = false;
  /** Replaces the wait after the last failure, once the event is given up. */
  #wait: Wait | undefined;

  constructor(
    follower: EventFollower,
    event: JournalEvent,
    record: StoredRecord,
    message: Handled,
    isFirst: boolean,
  ) {
    this.follower = follower;
    this.#event = event;
    this.#record = record;
    this.message = message;
    this.wasInterrupted = isFirst && follower.letter !== undefined;
    this.records = follower.runtime.workRecords({
      kind: "follower",
      owner: follower.owner,
      source: `journal:${follower.journal}`,
      key: `${event.id} ${event.sequence} ${event.at}`, // an append's id may be used again
      name: "event",
      partition: 0,
      sequence: event.sequence,
      isStored: follower.letter !== undefined,
      isInherited: this.wasInterrupted,
      hasEnded: () => follower.stopping.aborted && this.#scope?.signal.aborted !== false,
    });
  }

  get name(): string {
    return this.follower.owner;
  }

  get attempt(): number {
    return this.records.attempt;
  }

  get history(): readonly PastFailure[] {
    return this.records.history;
  }

  /** A handler that ends during a drain still completes its event. */
  get released(): boolean {
    return this.follower.stopping.aborted && this.#scope === undefined;
  }

  get loop(): WorkItem["loop"] {
    const { owner, letter, runtime } = this.follower;
    const countReturn = letter ? this.records.countReturn : runtime.chains.tally.returns(undefined);
    return { name: owner, countReturn };
  }

  /** Returns false if the follower was stopped before the handler succeeded. */
  async untilHandled(executor: FollowerExecutor): Promise<boolean> {
    while (!this.released) {
      const discarding = this.#isDiscarded();
      const next =
        discarding && (await discarding)
          ? this.complete()
          : await executor.execute(this).finally(() => (this.#scope = undefined));
      if (next === "handled") return true;
      if (next) await this.#pause(next.pauseMs).finally(next.endWait);
    }
    return false;
  }

  /** Ends the pause, and leaves the event's chain, which would refuse the handler again. */
  retryNow(): void {
    this.#isAutomatic = false;
    this.message = { ...this.message, lineage: undefined };
    this.#wake();
  }

  /** Why the event has not been handled yet. Undefined during its first attempt. */
  get wait(): Wait | undefined {
    const { letter, runtime } = this.follower;
    if (letter && runtime.halts.ofProcess && !this.#scope) return { reason: "halted" };
    const last = this.history.at(-1);
    return this.#wait ?? (last && waitAfter(last));
  }

  recall(): Promise<void> | undefined {
    return this.wasInterrupted ? this.records.recall() : undefined;
  }

  facts(): ItemFacts {
    const { journal, owner } = this.follower;
    const { sequence } = this.#event;
    return {
      title: `event ${sequence} of follower ${owner}`,
      fields: { journal, sequence },
      patience: patienceOf("nobody", RETRY),
    };
  }

  deathCount(): ReturnType<WorkItem["deathCount"]> {
    const { count } = this.follower;
    return count && { deaths: count.deaths, countDeath: (counts) => count.countDeath(counts) };
  }

  run(begin: Begin): WorkOutcome | Promise<WorkOutcome> {
    const { runtime, handler } = this.follower;
    const personalKey = () => personalKeyOf(runtime.personalKeys, this.#record);
    const execution = begin({
      message: this.message,
      agent: undefined,
      onWait: ON_WAIT.patient,
      timing: undefined,
      mayBeLast: false,
      sends: { waiver: "retry", isAutomatic: this.#isAutomatic },
      records: (scope) => this.records.begin(scope, personalKey),
    });
    this.#isAutomatic = true;
    this.#scope = execution.scope;
    return execution.run(handler, this.#event, new HandlerContext(execution.scope, runtime.log));
  }

  judge({ error }: AttemptFailure, execution: Execution | undefined): WorkOutcome | "left" {
    const { runtime, journal, stopping, letter, count } = this.follower;
    const { metrics, log, halts } = runtime;
    const stop = halts.stopCascade(this.message) ?? halts.stopLoop(lineageOf(execution?.scope));
    // Each retry would be refused too, and would hold up all later events.
    if (stop && hasCancellation(error)) {
      const text = "a stopped cascade has cut a follower's handler short";
      log.warn({ ...this.facts().fields, err: error }, text);
      return { value: undefined };
    }
    if (stopping.aborted || (letter && halts.ofProcess)) return "left";
    if (count?.deaths) void count.countDeath(false); // the event only waits until its next attempt
    metrics.handlerErrors.with({ topic: journal }).value++;
    this.#isBroken = error === execution?.broken;
    return { error, accident: !this.#isBroken };
  }

  complete(): Next {
    this.follower.letter?.drop();
    this.records.unpin();
    this.#wait = undefined;
    return "handled";
  }

  async postpone({ code }: MeshError, next: NextAttempt, endWait?: () => void): Promise<Next> {
    this.#wait = undefined;
    await this.records.postpone(code, next);
    return { pauseMs: next.delayMs, endWait };
  }

  /** Stores the dead letter. The event gets another try after a pause, or from an operator. */
  async giveUp(error: MeshError): Promise<Next> {
    const { runtime, owner, stopping, letter, count } = this.follower;
    // No attempt can pass a refused send or a repeated key, and no operator reaches this follower.
    if (!letter && this.#isBroken) throw error;
    const reason = letter ? "dead letter" : "retry";
    this.#wait = { reason, code: error.code };
    if (letter && isDoubtful(error)) {
      this.#isHeld = await raceSignal(letter.hold(this.#event, error), stopping);
      if (this.#isHeld) return { pauseMs: 0, endWait: undefined };
    }
    const isDeadly = count !== undefined && count.deaths >= MAX_DEATHS;
    const attempts = isDeadly ? count.deaths : this.attempt;
    if (!isDeadly) this.records.countAttempt();
    if (letter) await raceSignal(letter.store(this.#event.sequence, error, attempts), stopping);
    const isCostly = isDeadly || (isStopped(error) && this.message.lineage);
    const delayMs = isCostly ? STOPPED_MS : RETRY.backoff.maxMs;
    const stopWaiting = runtime.metrics.work.waiting("follower", owner, { delayMs, reason });
    const endWait = (): void => {
      stopWaiting();
      // A leader that a deploy stops leaves that try to the next one, whose code may be mended.
      if (isDeadly) count.deaths = MAX_DEATHS - 1;
    };
    return { pauseMs: delayMs, endWait };
  }

  leave(): void {
    // The position has not passed the event, so this leader or the next one handles it again.
  }

  #isDiscarded(): Promise<boolean> | false {
    const { letter, stopping } = this.follower;
    const wasHeld = this.#isHeld;
    this.#isHeld = false;
    const mayBeHeld = letter !== undefined && (wasHeld || this.records.wasBegun());
    if (!mayBeHeld) return false;
    const onHeld = () => (this.#wait = { reason: "dead letter", code: "DOUBTFUL_EFFECT" });
    const read = async () =>
      (await mayBeHeld) && letter.isDiscarded(this.#event, wasHeld, stopping, onHeld);
    return raceSignal(read(), stopping);
  }

  #wake(): void {
    (this.#woken ??= new AbortController()).abort();
  }

  async #pause(ms: number): Promise<void> {
    const { runtime, stopping } = this.follower;
    const { signal } = (this.#woken ??= new AbortController());
    const isHalted = this.history.at(-1)?.code === "HALTED";
    const unwatch = isHalted ? runtime.halts.watch(() => this.#wake()) : undefined;
    await sleep(ms, AbortSignal.any([stopping, signal])).catch(() => undefined);
    unwatch?.();
    this.#woken = undefined;
  }
}

/** True if an error or one of its causes is `CANCELED`. */
function hasCancellation(error: Error): boolean {
  const causes = new Set([error]);
  for (const { cause } of causes) if (cause instanceof Error) causes.add(cause);
  return [...causes].some((one) => isMeshError(one, "CANCELED"));
}

function storePosition({ follower }: FollowedEvent): Promise<void> | undefined {
  const storing = follower.count?.begin();
  return storing && raceSignal(storing, follower.stopping);
}
