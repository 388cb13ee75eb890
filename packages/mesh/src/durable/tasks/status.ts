import {
  KINDS,
  fromWireError,
  type TaskState,
  type WireError,
  waitAfter,
  type WaitingReason,
} from "@plexus/core";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { AWAITS_TURN, parkedAt, addressOf } from "../../transport/tasks/task-lane.ts";
import { HISTORY, finalState, handlesOf, parseHistory, readResult } from "./message.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import type { HandledEvent } from "../../messaging/calls/listener-context.ts";
import type { RunReport } from "./host-query.ts";
import { inWords } from "../../runtime/encrypted-task.ts";
import type { PersonalKeys } from "../../runtime/personal-keys.ts";
import { tenantOfTask } from "./placement.ts";

/** A snapshot of a task's status. */
export interface TaskStatus {
  readonly id: string;
  readonly state: TaskState;
  readonly agent: string;
  readonly capability: string;
  readonly attempt: number;
  /** The instance that is executing or has executed the task. */
  readonly instance?: string;
  /** The progress that the handler has reported, from 0 to 1. */
  readonly progress?: number;
  readonly note?: string;
  /** The client that submitted the task. */
  readonly client: string;
  /** The tenant for which the task was submitted. Absent once the task has ended. */
  readonly tenant?: string;
  /** When the task was submitted, in milliseconds since the epoch. */
  readonly submittedAt?: number;
  readonly endedAt?: number;
  /** When the next attempt is due, if the task is waiting for one. */
  readonly dueAt?: number;
  /** Why the task is waiting: the error of its last attempt, or the broker's refusal to record its result or earlier tasks' results. */
  readonly waitsFor?: Pick<WireError, "code" | "message">;
  /** The question that the task has asked a person. Present while the task is due or running again to check for the answer. */
  readonly asked?: Pick<WireError, "code" | "message">;
  readonly error?: WireError;
  /** The event that a listener's task handles. */
  readonly handles?: HandledEvent;
}

const BEHIND_KEY = {
  code: "RATE_LIMITED",
  message: "The retried event waits until no other event of its key is being handled.",
} as const;

const PARKED = {
  code: "RATE_LIMITED",
  message:
    "Other tasks of its key use up a limit of the capability's flow, or its tenantConcurrency.",
} as const;

/** Builds a task's status from its recorded result. Throws `BAD_MESSAGE` if the result cannot be read. */
export function endedStatus(result: StoredMessage): TaskStatus {
  const envelope = readResult(result);
  const [agent = "", capability = ""] = envelope.name.split(".");
  const failed = envelope.kind === KINDS.error;
  return {
    id: envelope.id,
    state: finalState(envelope),
    agent,
    capability,
    attempt: envelope.seq,
    instance: envelope.sender,
    client: envelope.recipient ?? "",
    endedAt: result.storedAt,
    ...handlesOf(result),
    ...(failed ? { error: fromWireError(envelope.value).toJSON() } : {}),
  };
}

/** Returns the status with its error messages decrypted. */
export async function clearStatus(keys: PersonalKeys, status: TaskStatus): Promise<TaskStatus> {
  const { agent, error, waitsFor, asked } = status;
  return {
    ...status,
    ...(error && { error: await inWords(keys, agent, error) }),
    ...(asked && { asked: await inWords(keys, agent, asked) }),
    ...(waitsFor && { waitsFor: await inWords(keys, agent, waitsFor) }),
  };
}

/** True if a queued message is scheduled for later, is parked by flow control, or waits for its key. */
export function isDueLater({ subject }: Pick<StoredMessage, "subject">): boolean {
  return (
    ["retry", AWAITS_TURN].includes(addressOf(subject).priority) || parkedAt(subject) !== undefined
  );
}

/** True if a queued task is postponed until a person answers. */
export function awaitsInput(message: StoredMessage): boolean {
  return waiting(message).waitsFor?.code === "INPUT_REQUIRED";
}

/** True if a queued task is postponed until a person answers, a child ends or a sleep is over. */
export function hasDeparted(message: StoredMessage): boolean {
  return awaitsInput(message) || waiting(message).waitsFor?.code === "WAITING";
}

/** True if a queued task is due again after such a wait. */
export function hasReturned(message: StoredMessage): boolean {
  const { code } = parseHistory(message.header(HISTORY)).at(-1) ?? {};
  return !isDueLater(message) && (code === "INPUT_REQUIRED" || code === "WAITING");
}

/** The questions of a task that only its dispatcher wakes. A graph's task has none. */
export function awaitedQuestions(message: StoredMessage): readonly string[] {
  const last = awaitsInput(message) ? parseHistory(message.header(HISTORY)).at(-1) : undefined;
  return last?.questions ?? [];
}

/** Builds a task's status from its queued message and its host's report. Throws `BAD_MESSAGE` if the message cannot be read. */
export function queuedStatus(message: StoredMessage, run: RunReport | undefined): TaskStatus {
  const { agent, capability, tenant: lane, id } = addressOf(message.subject);
  const envelope = readEnvelope(message.data);
  const last = isDueLater(message) ? undefined : parseHistory(message.header(HISTORY)).at(-1);
  const tenant = tenantOfTask(envelope, lane);
  const known = {
    id,
    agent,
    capability,
    client: envelope.sender,
    ...(tenant !== undefined && { tenant }),
    submittedAt: Math.round(envelope.sentAt / 1_000),
    ...handlesOf(message),
    ...(last?.code === "INPUT_REQUIRED" && { asked: { code: last.code, message: last.message } }),
  };
  if (run === undefined || isDueLater(message)) {
    return {
      ...known,
      state: awaitsInput(message) ? "input_required" : "submitted",
      attempt: envelope.seq,
      ...waiting(message),
    };
  }
  return { ...known, ...workedOn(run) };
}

/** Builds the status fields of a running task from its host's report. */
export function workedOn({ attempt, instance, fraction, note, waitsFor }: RunReport) {
  return {
    state: waitsFor?.code === "INPUT_REQUIRED" ? ("input_required" as const) : ("working" as const),
    attempt,
    instance,
    ...(fraction === undefined ? {} : { progress: fraction }),
    ...(note === undefined ? {} : { note }),
    ...(waitsFor === undefined ? {} : { waitsFor }),
  };
}

/** The reason for which a task waits. Undefined if it has not failed, or only sleeps or awaits a child. */
export function reasonOf(message: StoredMessage, run?: RunReport): WaitingReason | undefined {
  if (run?.reason && !isDueLater(message)) return run.reason;
  const { waitsFor } = waiting(message);
  if (waitsFor === PARKED) return "rate-limit";
  if (waitsFor === BEHIND_KEY) return "slow handler";
  const last = parseHistory(message.header(HISTORY)).at(-1);
  return last && last.code !== "WAITING" ? waitAfter(last).reason : undefined;
}

/** Returns when a queued task is due and why it is waiting. */
export function waiting(message: StoredMessage): Pick<TaskStatus, "dueAt" | "waitsFor"> {
  if (parkedAt(message.subject)) return { waitsFor: PARKED };
  if (addressOf(message.subject).priority === AWAITS_TURN) return { waitsFor: BEHIND_KEY };
  const at = message.header("Nats-Schedule")?.slice("@at ".length);
  if (!isDueLater(message) || at === undefined) return {};
  const last = parseHistory(message.header(HISTORY)).at(-1);
  if (last === undefined) return { dueAt: Date.parse(at) };
  const { code, message: text } = last;
  return { dueAt: Date.parse(at), waitsFor: { code, message: text } };
}
