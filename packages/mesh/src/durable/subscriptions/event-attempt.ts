import {
  concludeAttempt,
  decodeCopy,
  handlerOnWait,
  isDoubtful,
  runAttempt,
  toMeshError,
  type AttemptFailure,
  type AttemptedWork,
  type ChurnSet,
  type Gate,
  type Gates,
  type MeshError,
  type NextAttempt,
  type Permit,
  type PastFailure,
  type RunningAttempt,
  type StoredWork,
  type Topic,
  type WorkFacts,
  type WorkOutcome,
} from "@plexus/core";
import { HELD_POLL_MS } from "../../base/failed-work.ts";
import { lacksField, warnOfDropped } from "../../base/dropped-fields.ts";
import { eventSubject, readStored } from "../../messaging/topics/read-stored.ts";
import type { NamedEventHandler } from "../../messaging/topics/stored-event.ts";
import { eventValue } from "../../messaging/topics/subscriber.ts";
import { newId, noteBadMessage, type Runtime } from "../../runtime/runtime.ts";
import { nakAfter, type EventFailures } from "./event-failures.ts";
import type { EventLetters } from "./event-letters.ts";
import { EventScope, type ReadEvent } from "./event-scope.ts";
import { ACK } from "./lane.ts";
import { RETRIES, type OpenEvent } from "./open-event.ts";
import { runHandler } from "../../runtime/attempts/run-handler.ts";
import { isOfHalt } from "../../runtime/halts.ts";
import {
  warnOfChangedParameter,
  warnOfVaryingValue,
} from "../../messaging/topics/value-warnings.ts";

/** The ways in which an event gives up its slot. */
export interface Outcomes {
  conclude(event: OpenEvent, answer: Uint8Array): void;
  postpone(event: OpenEvent, ms: number): void;
  handBack(event: OpenEvent): void;
}

/** The member of a named subscription, as its attempts use it. */
export interface Member {
  readonly runtime: Runtime;
  readonly topic: Topic;
  readonly name: string;
  readonly handler: NamedEventHandler<Topic>;
  readonly letters: EventLetters;
  readonly failures: EventFailures;
  readonly outcomes: Outcomes;
  readonly running: ChurnSet<EventAttempt>;
  countReceived(): void;
  awaitResume(event: OpenEvent, refusal?: MeshError): void;
}

type Result = ReturnType<Gate<EventAttempt>>;

const GATES: Gates<EventAttempt> = {
  claim: [loadHistory, awaitOperator, readDeadLetter],
  prepare: [countDelivery, parse, obeyHalt],
};

/** One attempt at an event of a named subscription. */
export class EventAttempt implements AttemptedWork {
  readonly member: Member;
  readonly event: OpenEvent;
  read: ReadEvent | undefined;
  value: unknown;
  scope!: EventScope;
  handling: Promise<unknown> | undefined;

  constructor(member: Member, event: OpenEvent) {
    this.member = member;
    this.event = event;
  }

  get released(): boolean {
    return this.event.state !== "running";
  }

  get permit(): Permit | undefined {
    return this.event.permit;
  }

  set permit(permit) {
    this.event.permit = permit;
  }

  start(): void {
    const { runtime } = this.member;
    runAttempt(runtime, this, GATES).catch((thrown: unknown) => {
      if (!this.released) void concludeAttempt(runtime, this, failure(thrown, false));
    });
  }

  deathCount(): StoredWork {
    const { attempt, lastFailed, records } = this.event;
    const { maxDeliveries } = this.member.failures;
    // Without a stored history, each failure of the handler would pass for a death.
    const isUnknown = records.refused && attempt <= maxDeliveries;
    return {
      deaths: isUnknown ? 0 : Math.max(0, attempt - 1 - lastFailed),
      limit: maxDeliveries - lastFailed,
      describe: () => this.facts().title,
      countDeath: (counts) => this.event.countDeath(counts),
    };
  }

  run(attempt: RunningAttempt): ReturnType<AttemptedWork["run"]> {
    const { runtime, handler, topic, name, running } = this.member;
    this.member.countReceived();
    if (runtime.halts.skips(this.scope, topic.name)) return { value: undefined };
    this.scope.runningAttempt = attempt;
    this.scope.onWait = handlerOnWait(this.member.failures.patience, true);
    if (this.event.attempt > 1 || this.event.history.length > 0) this.scope.repeat = newId();
    const traced = runtime.spans?.around(handler, this.scope, "event", topic);
    const ending = runHandler(this.scope, traced ?? handler, this.value);
    if (!(ending instanceof Promise)) return this.#handled(ending);
    const ended = runtime.metrics.work.running("subscriber", name);
    running.add(this);
    this.handling = ending;
    return ending.then((outcome) => {
      ended();
      running.delete(this);
      return this.#handled(outcome);
    });
  }

  /** A cancellation or a halt is not a failure of the handler. */
  #handled(outcome: WorkOutcome): WorkOutcome | "left" {
    if (!("error" in outcome)) return outcome;
    if (this.member.runtime.halts.skips(this.scope, this.member.topic.name))
      return { value: undefined };
    const { error } = outcome;
    if (this.scope.canceled) this.member.outcomes.handBack(this.event);
    else if (isOfHalt(error)) this.member.awaitResume(this.event, error);
    else return failure(error, error === this.scope.broken || isDoubtful(error));
    return "left";
  }

  lastFailure(): PastFailure | undefined {
    return this.event.history.at(-1);
  }

  facts(): WorkFacts {
    const attemptReadAs = (this.scope as EventScope | undefined)?.attemptReadAs;
    return { ...this.member.failures.facts(this.event), attemptReadAs };
  }

  async complete(): Promise<void> {
    const { event, member } = this;
    if (event.partition === RETRIES) await member.letters.conclude(event, { value: undefined });
    member.outcomes.conclude(event, ACK);
  }

  async postpone(error: MeshError, next: NextAttempt, endWait?: () => void): Promise<void> {
    const { event, member } = this;
    if (this.released) return endWait?.();
    const { refusals, delayMs } = next;
    member.failures.add(event, error, next);
    await event.note();
    if (refusals) member.outcomes.postpone(event, delayMs);
    else member.outcomes.conclude(event, nakAfter(delayMs));
  }

  async giveUp(error: MeshError): Promise<void> {
    const { event, member } = this;
    const answer = await member.failures.giveUp(event, error);
    if (event.isHeld) member.outcomes.postpone(event, HELD_POLL_MS);
    else member.outcomes.conclude(event, answer);
  }
}

function loadHistory({ event }: EventAttempt): Result {
  return event.repeated ? event.load() : undefined;
}

/** Keeps an event's partition waiting while the event is a doubtful dead letter. */
function awaitOperator({ event, member }: EventAttempt): Result {
  const last = event.history.at(-1); // a retry of the letter may have replaced the event's note
  const mayBeHeld = last ? isDoubtful(last) : event.effects.isUsed;
  if (event.partition === RETRIES || !(event.isHeld || mayBeHeld)) return undefined;
  return member.letters.stateOf(event).then((state) => {
    if (state === "none" && !event.isHeld) return undefined;
    if (event.state !== "running") return "left";
    event.isHeld = true;
    if (state === "pending") member.outcomes.postpone(event, HELD_POLL_MS);
    else member.outcomes.conclude(event, ACK);
    return "left";
  });
}

function readDeadLetter(attempt: EventAttempt): Result {
  const { event, member } = attempt;
  if (event.partition !== RETRIES) return undefined;
  return member.letters.read(event).then(
    (read) => {
      attempt.read = read;
      return read ? undefined : member.outcomes.conclude(event, ACK);
    },
    (thrown: unknown) => failure(thrown, !toMeshError(thrown).retryable),
  );
}

/** Stores that a death counts again, after the event has only waited. */
function countDelivery({ event }: EventAttempt): Result {
  return event.counts ? undefined : event.note();
}

function parse(attempt: EventAttempt): Result {
  const { event } = attempt;
  const { runtime, topic, name, failures } = attempt.member;
  const { delivery: message, partition } = event;
  let { read } = attempt;
  try {
    read ??= {
      envelope: readStored(topic, message),
      message,
      subject: eventSubject(topic, message.subject),
      partition,
    };
    attempt.value = eventValue(topic, decodeCopy(read.envelope.payload));
    const given = read.envelope.value;
    warnOfChangedParameter(runtime.log, topic, given, attempt.value);
    warnOfVaryingValue(runtime.log, topic, read.envelope.payload);
    if (lacksField(given, attempt.value)) {
      const parsing = { owner: topic.name, name, schema: topic.schema, given, once: true };
      warnOfDropped(runtime.log, parsing, attempt.value);
    }
    attempt.scope = new EventScope(event, read, event.attempt >= failures.maxDeliveries);
    return undefined;
  } catch (error) {
    if (read === undefined) noteBadMessage(runtime, toMeshError(error), message.subject);
    // A Plexus publisher has validated the value, so another member may know its schema.
    const mayFitOthers = read && topic.subject === undefined && partition !== RETRIES;
    return failure(error, !mayFitOthers);
  }
}

function obeyHalt({ event, member }: EventAttempt): Result {
  if (!member.runtime.halts.ofProcess) return undefined;
  member.awaitResume(event);
  return "left";
}

/** `maxDeliveries` applies to every error, also to one that is not `retryable`. */
function failure(thrown: unknown, final: boolean): AttemptFailure {
  return { error: toMeshError(thrown), accident: true, final };
}
