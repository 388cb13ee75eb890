import {
  KINDS,
  canceledError,
  encodePayload,
  fromWireError,
  type Envelope,
  type EnvelopeFields,
  type ErrorCode,
  type Kind,
  type TaskState,
  type MeshError,
  type ServiceTurn,
  type WireError,
  type WaitingReason,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { nowMs, nowUs } from "../../base/clock.ts";
import { envelopeBytes, readEnvelope } from "../../runtime/stored-envelope.ts";
import type { PersonalKey } from "../../base/personal-key.ts";
import { encryptOutcome } from "../../runtime/encrypted-task.ts";
import type { HandledEvent } from "../../messaging/calls/listener-context.ts";
import type { BrokerClock } from "../../transport/jetstream/broker-clock.ts";
import { RECHECK } from "../../transport/tasks/task-lane.ts";
import { LEDGER } from "../../runtime/sends/task-ledger.ts";

// NATS headers of the messages in the task streams.
export const HISTORY = "Plexus-History"; // JSON of the attempts that failed
export const STACK = "Plexus-Stack"; // JSON of the last failure's stack trace, with its causes
export const RETRY = "Plexus-Retry"; // JSON of a retry policy that replaces the contract's
export const INPUT = "Plexus-Input"; // the input's fingerprint and the key's owner
export const START = "Plexus-Start"; // the submitted `delay` or `at`, for a task with a key
export const DEADLINE = "Plexus-Deadline"; // the deadline in ms by the broker's clock
export const FLOW = "Plexus-Flow"; // the flow key and arrival time of a task that flow control has held back
export const EVENT = "Plexus-Event"; // JSON of the event that the task handles
export const VERBATIM = "Plexus-Verbatim"; // present if the input has the very bytes of its event
export const LINKS = "Plexus-Links"; // the recorded traceparents of a group's events
export const QUEUED = "Plexus-Queued"; // on an event's result: when its task was made, in ms
export const UNREADABLE = "Plexus-Unreadable"; // why the task's event cannot be read; dropped once the event or a corrected input can be read
export const TURN = "Plexus-Turn"; // present if a dispatcher has given the task its key's turn; a dead letter does not keep it
export const DEBOUNCED = "debounced"; // the value of that header if the dispatcher has also applied the flow's debounce
export const LONE = "Plexus-Lone"; // the last token of the log's subject, if a dispatcher has stored the task without a batch
export const UNATTENDED = "Plexus-Unattended"; // present if a schedule has submitted the task
export const BY_PARENT = "parent"; // the value of that header if other unattended work has
export const DUE = "Plexus-Due"; // when a task in a pool became due, in ms since the epoch
export const COPY_OF = "Plexus-Copy-Of"; // the sequence of the message that a task in a pool was copied from
export const ON_BEHALF_OF = "Plexus-On-Behalf-Of"; // the agents whose hosts may have the task canceled, and its labels, with commas between
export const RERUN = "Plexus-Rerun"; // the marker of a retry that runs recorded effects again
/** The headers that a task keeps through its attempts and as a dead letter. */
export const KEPT_HEADERS = [
  RETRY,
  DEADLINE,
  INPUT,
  EVENT,
  UNREADABLE,
  UNATTENDED,
  ON_BEHALF_OF,
  LEDGER,
  LINKS,
  LONE,
  RERUN,
];
export { RECHECK };
/** The value of {@link RECHECK} in a submission with a key, whose writes are all conditional. */
export const KEYED = "key";
export const REASON = "Plexus-Reason"; // the error code of a dead letter
export const MESSAGE = "Plexus-Message"; // the error message of a dead letter
export const ABOUT = "Plexus-About"; // JSON of a text that names the command, turn or run for which a dead letter stands
export const ORIGIN = "Plexus-Origin"; // the subject a dead letter was queued on

/** The bytes of the broker's message limit that are reserved for the headers of a task's retries and dead letter. */
export const HEADER_ROOM = 8 * 1024;
const MAX_HISTORY = 20;
const MAX_HISTORY_BYTES = 4 * 1024;

/** Returns those of the named headers that a message has, for copying. An empty header counts as missing. */
export function headersOf(
  message: Pick<StoredMessage, "header">,
  ...names: string[]
): Record<string, string> {
  const found: Record<string, string> = {};
  for (const name of names) {
    const value = message.header(name);
    if (value) found[name] = value;
  }
  return found;
}

/** Returns the headers to copy when a task is requeued as the same attempt. */
export function carriedHeaders(task: Pick<StoredMessage, "header">): Record<string, string> {
  return headersOf(task, HISTORY, STACK, ...KEPT_HEADERS, START, FLOW, TURN);
}

/** When a queued attempt became due, in milliseconds since the epoch by the broker's clock. */
export function dueSince(task: Pick<StoredMessage, "header" | "storedAt">): number {
  return Number(task.header(DUE)) || task.storedAt;
}

/** True if an event or a schedule has started the task, so that no caller waits for its result. */
export function isUnattended(task: Pick<StoredMessage, "header">): boolean {
  return Boolean(task.header(EVENT) || task.header(UNATTENDED)) && !hasPatientCaller(task);
}

/** True if work for which no caller waits has submitted the task. That work may wait for it. */
export function hasPatientCaller(task: Pick<StoredMessage, "header">): boolean {
  return task.header(UNATTENDED) === BY_PARENT;
}

/** The event that a queued task or a dead letter handles, if any. */
export function eventOf(task: Pick<StoredMessage, "header">): HandledEvent | undefined {
  const text = task.header(EVENT);
  return text ? ifReadable(() => JSON.parse(text) as HandledEvent) : undefined;
}

/** True if an event's task may be a retry that has not had its key's turn. The dispatcher lets it go at once if it has. */
export function lacksTurn(task: Pick<StoredMessage, "header">): boolean {
  if (task.header(TURN) || task.header(HISTORY)) return false;
  return Boolean(task.header(EVENT) && task.header(RECHECK));
}

/** The field of a status or a dead letter that names the task's event. */
export function handlesOf(task: Pick<StoredMessage, "header">): { handles?: HandledEvent } {
  const handles = eventOf(task);
  return handles ? { handles } : {};
}

/** The notifications that a host sends to a task's submitter before the result. */
export type TaskNotification = "started" | "reassigned" | "progress" | "retried";

/**
 * The name of the event that says why the broker refuses to record a task's outcome. It is not a `TaskNotification`, because those
 * are passed on to the task's event listeners.
 */
export const UNRECORDED = "unrecorded";

/** The name of the event that says that a handler waits for a person. */
export const ASKED = "asked";

/** The name of the event that tells a dispatcher of a task that is set aside. */
export const SET_ASIDE = "set-aside";

/** One failed attempt. */
export interface FailedAttempt {
  readonly attempt: number;
  /** When the attempt failed, in milliseconds since the epoch. */
  readonly at: number;
  readonly instance: string;
  readonly code: string;
  readonly message: string;
  /** How many times in a row the attempt was postponed, by a rate limit for example. A postponement does not use up an attempt. */
  readonly postponed?: number;
  /** When the first of the consecutive postponements happened, in milliseconds since the epoch. */
  readonly since?: number;
  /** @internal Why the work has waited after this failure. */
  readonly reason?: WaitingReason;
  /** @internal Set if the error was an outage. */
  readonly outage?: true;
  /** @internal Present during a stated outage: the number of unclear failures in a row. */
  readonly strays?: number;
  /** @internal How often in a row the service of a forwarded handler has died during the work. */
  readonly deaths?: number;
  /** @internal Present while the work waits for a shared service. */
  readonly turn?: ServiceTurn;
  /** @internal The questions for whose answers the task waits at the broker. */
  readonly questions?: readonly string[];
  /** @internal The instances that have passed the task on, because of a record or their own model. */
  readonly unfit?: readonly string[] | undefined;
}

const REJECTED = new Set<ErrorCode>(["INVALID_INPUT", "NO_CAPABILITY", "DEADLINE_EXCEEDED"]);

/** Returns the final state of a task from its recorded result. */
export function finalState(result: Envelope): TaskState {
  if (result.kind === KINDS.response) return "completed";
  return stateAfter(fromWireError(result.value).code);
}

/** Returns the final state of a task that ended with this error code. */
export function stateAfter(code: ErrorCode): TaskState {
  if (code === "CANCELED") return "canceled";
  return REJECTED.has(code) ? "rejected" : "failed";
}

/** An outcome to record: a value, an encoded value or blob reference, or an error. */
export type Encodable =
  | { readonly value: unknown }
  | { readonly encoded: Uint8Array }
  | { readonly error: MeshError };

function payloadOf(outcome: Encodable, key: PersonalKey | undefined): Uint8Array {
  if ("encoded" in outcome) return key ? key.encrypt(outcome.encoded) : outcome.encoded;
  if (key) return encryptOutcome(key, outcome);
  return encodePayload("error" in outcome ? outcome.error.toJSON() : outcome.value);
}

/**
 * Builds the envelope that records how a task ended.
 * @param load the number of tasks that the host is working on
 */
export function resultFields(
  task: { readonly id: string; readonly client: string; readonly name: string },
  sender: string,
  outcome: Encodable,
  attempt: number,
  load = 0,
  key?: PersonalKey,
): EnvelopeFields {
  const failed = "error" in outcome;
  const kind: Kind = failed ? KINDS.error : KINDS.response;
  return {
    kind,
    id: task.id,
    sender,
    recipient: task.client,
    name: task.name,
    sentAt: nowUs(),
    payload: payloadOf(outcome, key),
    seq: attempt,
    load,
  };
}

/** Decodes a stored result. Submitters may write to the `canceled` subjects, so any message there counts only as a cancellation. */
export function readResult({ subject, data }: StoredMessage): Envelope {
  const [, , agent, kind, id = ""] = subject.split(".");
  if (kind !== "canceled") return unwrapResult(readEnvelope(data));
  const sound = ifReadable(() => {
    const said = readEnvelope(data);
    return said.id === id && said.kind === KINDS.error && finalState(said) === "canceled" && said;
  });
  if (sound) return sound;
  const task = { id, client: "unknown", name: `${agent}.` };
  const error = canceledError("Canceled.");
  return readEnvelope(Uint8Array.from(envelopeBytes(resultFields(task, "unknown", { error }, 1))));
}

/** Formats the history header, with as many of the latest failed attempts as fit. */
export function formatHistory(history: readonly FailedAttempt[]): string {
  for (let kept = history.slice(-MAX_HISTORY); ; kept = kept.slice(1)) {
    const text = JSON.stringify(kept);
    if (kept.length <= 1 || Buffer.byteLength(text) <= MAX_HISTORY_BYTES) return text;
  }
}

/** Parses the history header. An unreadable header counts as an empty history, so that the task can continue. */
export function parseHistory(text: string | undefined): FailedAttempt[] {
  if (!text) return [];
  const history = ifReadable((): unknown => JSON.parse(text));
  return Array.isArray(history) ? (history as FailedAttempt[]) : [];
}

/** Returns the envelope fields that stay the same across all attempts of a task. */
export function taskFields(task: Envelope): EnvelopeFields {
  const { kind, id, sender, recipient, name, sentAt, deadline, parents, trace, payload } = task;
  const content = { contentType: task.contentType, payload };
  return { kind, id, sender, recipient, name, sentAt, deadline, parents, trace, ...content };
}

/**
 * Returns a task's deadline on this process's monotonic clock, or Infinity if it has none. The
 * clocks of submitter and host are compared only if one of them has not learned the broker's.
 */
export function deadlineOf(
  { deadline }: Envelope,
  task: Pick<StoredMessage, "header">,
  clock: BrokerClock,
): number {
  if (deadline === undefined) return Infinity;
  const { aheadMs } = clock;
  const byBroker = Number(task.header(DEADLINE));
  const endsAt = byBroker && aheadMs !== undefined ? byBroker - aheadMs : deadline / 1_000;
  return nowMs() + endsAt - nowUs() / 1_000;
}

/** Like {@link deadlineOf}, but first measures the broker's clock if that is due. */
export async function measuredDeadlineOf(task: StoredMessage, clock: BrokerClock): Promise<number> {
  if (task.header(DEADLINE)) await clock.now();
  return deadlineOf(readEnvelope(task.data), task, clock);
}

/** Returns the header by which a host can judge a new task's deadline without this process's clock. */
export async function deadlineHeader(bytes: Uint8Array, clock: BrokerClock) {
  const endsAt = readEnvelope(bytes).deadline! / 1_000;
  await clock.now();
  return clock.aheadMs === undefined
    ? {}
    : { [DEADLINE]: String(Math.ceil(endsAt + clock.aheadMs)) };
}

const WRAPPED = "plexus/large-result";

/** Wraps the reference to a large result in an error, for readers that cannot fetch it. */
export function wrapResult(fields: EnvelopeFields): EnvelopeFields {
  const error: WireError = {
    code: "MESSAGE_TOO_LARGE",
    message: `Task ${fields.id} has completed, but its result is larger than a message. This process cannot read it.`,
    retryable: false,
    details: fields.payload,
  };
  return { ...fields, kind: KINDS.error, contentType: WRAPPED, payload: encodePayload(error) };
}

/** The inverse of {@link wrapResult}. Any other envelope stays as it is. */
export function unwrapResult(result: Envelope): Envelope {
  if (result.kind !== KINDS.error || result.contentType !== WRAPPED) return result;
  const { details: payload } = (result.value ?? {}) as Partial<WireError>;
  if (!(payload instanceof Uint8Array)) return result;
  const { id, sender, recipient, name, sentAt, seq, load, trace, parents } = result;
  const kept = { id, sender, recipient, name, sentAt, seq, load, trace, parents };
  return readEnvelope(envelopeBytes({ ...kept, kind: KINDS.response, payload }));
}
