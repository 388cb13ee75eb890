import {
  isInterruption,
  keptOf,
  patienceOf,
  resolveRetry,
  waitReasonOf,
  type AttemptFailure,
  type MeshError,
  type WorkFacts,
} from "@plexus/core";
import type { RunningTurn } from "../log/running-turn.ts";
import type { ConversationState } from "../log/state.ts";
import { isUnattended } from "../log/unattended.ts";
import { userTextOf } from "../user-facing-error.ts";

const RETRY = resolveRetry();
/** How long in ms a person's turn waits for the brokers: several elections. */
const BROKER_WAIT_MS = 60_000;

/** Whether a turn may stay open after this error. A person gets every error at once, except that of an election of brokers or of a paused loop. */
export function mayPostpone(turn: RunningTurn, error: MeshError): boolean {
  if (turn.ending) return false;
  if (isUnattended(turn) || waitReasonOf(error) === "loop") return true;
  const { since = Date.now() } = turn.postponed?.refusals ?? {};
  return waitReasonOf(error) === "broker" && Date.now() - since < BROKER_WAIT_MS;
}

export function failureOf(turn: RunningTurn, error: MeshError): AttemptFailure {
  const isException = error.code === "AGENT_FAILED" && error.cause !== undefined;
  const accident = isException ? userTextOf(error.toJSON()) === undefined : isInterruption(error);
  return { error, accident, final: !mayPostpone(turn, error) };
}

export function factsOf(
  { home, thread }: { readonly home: string; readonly thread: string },
  { caller }: ConversationState,
  { id, postponed, speaker = home }: RunningTurn,
): WorkFacts {
  return {
    kind: "turn",
    owner: home,
    title: `a turn of assistant ${speaker}`,
    fields: { assistant: home, conversation: thread, turn: id },
    attempt: postponed?.attempt ?? 1,
    history: postponed ? [{ code: postponed.code, ...keptOf(postponed) }] : [],
    progressedAt: postponed?.hasProgressed && Infinity,
    // A job would miss its deadline before a budget renews, so its parent gets the error.
    patience: patienceOf(caller?.jobDepth === undefined ? "nobody" : "patient-work", RETRY),
  };
}
