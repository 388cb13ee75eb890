import {
  MAX_DEATHS,
  isDoubtful,
  isMeshError,
  lineageOf,
  raceSignal,
  type AttemptFailure,
  type Handled,
  type MeshError,
  type WorkOutcome,
} from "@plexus/core";
import { isStopped } from "../../runtime/chains/chain-rules.ts";
import type { Execution } from "../../runtime/executor/execution.ts";
import {
  HeldItem,
  type DeathCount,
  type HeldExecutor,
  type HeldHost,
  type Next,
} from "../../runtime/executor/held-item.ts";
import type { Context, TaskContext } from "../../runtime/handler-context.ts";
import type { FollowerLetter } from "./follower-letter.ts";
import { personalKeyOf, type JournalEvent, type StoredRecord } from "./record.ts";

/** A handler with its types erased. */
export type FollowHandler = (
  event: JournalEvent,
  context: Context & Pick<TaskContext, "effect">,
) => unknown;

export const RETRY = { attempts: 10, backoff: { firstMs: 100, maxMs: 10_000, factor: 2 } };
/** The pause after a chain's limit has stopped the handler. It is long because each attempt may pay for a model and fail again. */
const STOPPED_MS = 3_600_000;

/** A follower. Its `owner` is the name of the journal, followed by its own if it has one. */
export interface EventFollower extends HeldHost {
  readonly journal: string;
  /** This and `count` are undefined for a follower without a name, which ends with its process. */
  readonly letter: FollowerLetter | undefined;
  readonly count: DeathCount | undefined;
}

/** One event of a follower. A follower skips only an event whose doubtful dead letter is discarded. */
export class FollowedEvent extends HeldItem {
  readonly #follower: EventFollower;
  readonly #event: JournalEvent;
  #isBroken = false;
  /** True if the event has just become a doubtful dead letter. */
  #isHeld = false;

  /** @param isFirst true for the first event of a leader, which the leader before it may have begun */
  constructor(
    follower: EventFollower,
    event: JournalEvent,
    record: StoredRecord,
    message: Handled,
    isFirst: boolean,
  ) {
    const { runtime, journal, owner, isStored, count } = follower;
    const { sequence } = event;
    super(follower, {
      message,
      input: event,
      key: `${event.id} ${sequence} ${event.at}`, // an append's id may be used again
      name: "event",
      sequence,
      isInherited: isFirst && isStored,
      title: `event ${sequence} of follower ${owner}`,
      fields: { journal, sequence },
      count,
      personalKey: () => personalKeyOf(runtime.personalKeys, record),
    });
    this.#follower = follower;
    this.#event = event;
  }

  /** Ends the pause, and leaves the event's chain, which would refuse the handler again. */
  retryNow(): void {
    this.isAutomatic = false;
    this.message = { ...this.message, lineage: undefined };
    this.wake();
  }

  judge({ error }: AttemptFailure, execution: Execution | undefined): WorkOutcome | "left" {
    const { runtime, journal, stopping, letter } = this.#follower;
    const { metrics, log, halts } = runtime;
    const stop = halts.stopCascade(this.message) ?? halts.stopLoop(lineageOf(execution?.scope));
    // Each retry would be refused too, and would hold up all later events.
    if (stop && hasCancellation(error)) {
      const text = "a stopped cascade has cut a follower's handler short";
      log.warn({ ...this.piece.fields, err: error }, text);
      return { value: undefined };
    }
    if (stopping.aborted || (letter && halts.ofProcess)) return "left";
    metrics.handlerErrors.with({ topic: journal }).value++;
    this.#isBroken = error === execution?.broken;
    return { error, accident: !this.#isBroken };
  }

  override complete(): Next {
    this.#follower.letter?.drop();
    return super.complete();
  }

  /** Stores the dead letter. The event gets another try after a pause, or from an operator. */
  async giveUp(error: MeshError): Promise<Next> {
    const { runtime, owner, stopping, letter, count } = this.#follower;
    // No attempt can pass a refused send or a repeated key, and no operator reaches this follower.
    if (!letter && this.#isBroken) throw error;
    const reason = letter ? "dead letter" : "retry";
    const isDeadly = count !== undefined && count.deaths >= MAX_DEATHS;
    this.givenUp = { reason, code: error.code };
    if (!isDeadly) this.spare();
    if (letter && isDoubtful(error)) {
      this.#isHeld = await raceSignal(letter.hold(this.#event, error), stopping);
      if (this.#isHeld) return { pauseMs: 0 };
    }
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

  protected override async execute(executor: HeldExecutor): Promise<Next | undefined> {
    const discarding = this.#isDiscarded();
    return discarding && (await discarding) ? this.complete() : super.execute(executor);
  }

  #isDiscarded(): Promise<boolean> | false {
    const { letter, stopping } = this.#follower;
    const wasHeld = this.#isHeld;
    this.#isHeld = false;
    const mayBeHeld = letter !== undefined && (wasHeld || this.records.wasBegun());
    if (!mayBeHeld) return false;
    const onHeld = () => (this.givenUp = { reason: "dead letter", code: "DOUBTFUL_EFFECT" });
    const read = async () =>
      (await mayBeHeld) && letter.isDiscarded(this.#event, wasHeld, stopping, onHeld);
    return raceSignal(read(), stopping);
  }
}

/** True if an error or one of its causes is `CANCELED`. */
function hasCancellation(error: Error): boolean {
  const causes = new Set([error]);
  for (const { cause } of causes) if (cause instanceof Error) causes.add(cause);
  return [...causes].some((one) => isMeshError(one, "CANCELED"));
}
