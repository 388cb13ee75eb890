import {
  decodeCopy,
  handlerOnWait,
  toMeshError,
  isDoubtful,
  type AttemptFailure,
  type Gate,
  type MeshError,
  type NextAttempt,
  type Permit,
  type PastFailure,
  type Topic,
  type WorkOutcome,
  type Envelope,
} from "@plexus/core";
import { lacksField, warnOfDropped } from "../../base/dropped-fields.ts";
import { eventSubject, readStored } from "../../messaging/topics/read-stored.ts";
import {
  StoredEvent,
  type NamedEventHandler,
  type ReadEvent,
} from "../../messaging/topics/stored-event.ts";
import { eventValue } from "../../messaging/topics/subscriber.ts";
import { noteBadMessage, type Runtime } from "../../runtime/runtime.ts";
import { nakAfter, type EventFailures } from "./event-failures.ts";
import type { EventLetters } from "./event-letters.ts";
import { ACK } from "./lane.ts";
import { RETRIES, type OpenEvent } from "./open-event.ts";
import { isOfHalt } from "../../runtime/halts.ts";
import {
  warnOfChangedParameter,
  warnOfVaryingValue,
} from "../../messaging/topics/value-warnings.ts";
import type { Execution } from "../../runtime/executor/execution.ts";
import type { Begin, ItemFacts, WorkItem } from "../../runtime/executor/work-item.ts";
import { HELD_POLL_MS } from "../../base/failed-work.ts";

/** The ways in which an event gives up its slot. */
export interface Outcomes {
  conclude(event: OpenEvent, answer: Uint8Array): void;
  postpone(event: OpenEvent, ms: number, endWait?: () => void): void;
  handBack(event: OpenEvent): void;
}

/** The member of a named subscription, as its events use it. */
export interface Member {
  readonly runtime: Runtime;
  readonly topic: Topic;
  readonly name: string;
  readonly handler: NamedEventHandler<Topic>;
  readonly letters: EventLetters;
  readonly failures: EventFailures;
  readonly outcomes: Outcomes;
  countReceived(): void;
  awaitResume(event: OpenEvent, refusal: MeshError): void;
}

type Result = ReturnType<Gate<EventItem>>;

export const EVENT_GATES = {
  claim: [loadHistory, awaitOperator, readDeadLetter],
  read: [countDelivery, parse],
};

/** An event of a named subscription that has a slot. */
export class EventItem implements WorkItem {
  readonly holdsKey = true;
  readonly wasInterrupted = false; // its attempt's number says so
  readonly member: Member;
  readonly event: OpenEvent;
  permit: Permit | undefined;
  read: ReadEvent | undefined;
  value: unknown;

  constructor(member: Member, event: OpenEvent) {
    this.member = member;
    this.event = event;
  }

  get message(): Envelope {
    return this.read!.envelope;
  }

  get name(): string {
    return this.member.name;
  }

  get attempt(): number {
    return this.event.attempt;
  }

  get history(): readonly PastFailure[] {
    return this.event.history;
  }

  get released(): boolean {
    return this.event.state !== "running";
  }

  get loop(): WorkItem["loop"] {
    const { topic, name } = this.member;
    return { name: `${topic.name}.${name}`, countReturn: this.event.records.countReturn };
  }

  facts(): ItemFacts {
    return this.member.failures.facts(this.event);
  }

  deathCount(): ReturnType<WorkItem["deathCount"]> {
    const { attempt, lastFailed, records } = this.event;
    const { maxDeliveries } = this.member.failures;
    // Without a stored history, each failure of the handler would pass for a death.
    const isUnknown = records.refused && attempt <= maxDeliveries;
    return {
      deaths: isUnknown ? 0 : Math.max(0, attempt - 1 - lastFailed),
      limit: maxDeliveries - lastFailed,
      countDeath: (counts) => this.event.countDeath(counts),
    };
  }

  run(begin: Begin): WorkOutcome | Promise<WorkOutcome> {
    const { runtime, handler, topic, failures } = this.member;
    const { attempt, effects } = this.event;
    this.member.countReceived();
    const execution = begin({
      message: this.message,
      agent: undefined,
      onWait: handlerOnWait(failures.patience, true),
      timing: undefined,
      mayBeLast: attempt >= failures.maxDeliveries,
      sends: { waiver: "retry" },
      records: (scope) => effects.begin(scope, { attempt }),
    });
    const traced = runtime.spans?.around(handler, execution.scope, "event", topic);
    const context = new StoredEvent(execution.scope, runtime.log, this.read!);
    return execution.run(traced ?? handler, this.value, context);
  }

  /** The halt of an agent that the handler has called is no failure of the handler. */
  judge({ error }: AttemptFailure, execution: Execution | undefined): AttemptFailure | "left" {
    if (!isOfHalt(error)) return failure(error, error === execution?.broken);
    this.member.awaitResume(this.event, error);
    return "left";
  }

  async complete(outcome: WorkOutcome): Promise<void> {
    const { event, member } = this;
    if ("error" in outcome)
      member.runtime.log.warn(this.facts().fields, `an event is skipped: ${outcome.error.message}`);
    if (event.partition === RETRIES) await member.letters.conclude(event, { value: undefined });
    member.outcomes.conclude(event, ACK);
  }

  async postpone(error: MeshError, next: NextAttempt, endWait?: () => void): Promise<void> {
    const { event, member } = this;
    if (this.released) return endWait?.();
    const { refusals, delayMs } = next;
    member.failures.add(event, error, next);
    await event.note();
    if (refusals) member.outcomes.postpone(event, delayMs, endWait);
    else member.outcomes.conclude(event, nakAfter(delayMs));
  }

  async giveUp(error: MeshError): Promise<void> {
    const { event, member } = this;
    const answer = await member.failures.giveUp(event, error);
    if (event.isHeld) member.outcomes.postpone(event, HELD_POLL_MS);
    else member.outcomes.conclude(event, answer);
  }

  leave(): void {
    this.member.outcomes.handBack(this.event);
  }
}

function loadHistory({ event }: EventItem): Result {
  return event.repeated ? event.load() : undefined;
}

/** Keeps an event's partition waiting while the event is a doubtful dead letter. */
function awaitOperator({ event, member }: EventItem): Result {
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

function readDeadLetter(item: EventItem): Result {
  const { event, member } = item;
  if (event.partition !== RETRIES) return undefined;
  return member.letters.read(event).then(
    (read) => {
      item.read = read;
      return read ? undefined : member.outcomes.conclude(event, ACK);
    },
    (thrown: unknown) => failure(thrown, !toMeshError(thrown).retryable),
  );
}

/** Stores that a death counts again, after the event has only waited. */
function countDelivery({ event }: EventItem): Result {
  return event.counts ? undefined : event.note();
}

function parse(item: EventItem): Result {
  const { event } = item;
  const { runtime, topic, name } = item.member;
  const { delivery: message, partition } = event;
  let { read } = item;
  try {
    read ??= {
      envelope: readStored(topic, message),
      message,
      subject: eventSubject(topic, message.subject),
      partition,
    };
    item.value = eventValue(topic, decodeCopy(read.envelope.payload));
    const given = read.envelope.value;
    warnOfChangedParameter(runtime.log, topic, given, item.value);
    warnOfVaryingValue(runtime.log, topic, read.envelope.payload);
    if (lacksField(given, item.value)) {
      const parsing = { owner: topic.name, name, schema: topic.schema, given, once: true };
      warnOfDropped(runtime.log, parsing, item.value);
    }
    item.read = read;
    return undefined;
  } catch (error) {
    if (read === undefined) noteBadMessage(runtime, toMeshError(error), message.subject);
    // A Plexus publisher has validated the value, so another member may know its schema.
    const mayFitOthers = read && topic.subject === undefined && partition !== RETRIES;
    return failure(error, !mayFitOthers);
  }
}

/** `maxDeliveries` applies to every error, also to one that is not `retryable`. */
export function failure(thrown: unknown, final: boolean): AttemptFailure {
  return { error: toMeshError(thrown), accident: true, final };
}
