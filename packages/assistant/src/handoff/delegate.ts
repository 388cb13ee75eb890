import {
  ASSISTANT_PREFIX,
  fromWireError,
  isMeshError,
  handoffLockThread,
  sleep,
  toMeshError,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { Source } from "../client/source.ts";
import type { SpeakResult } from "../log/protocol/commands.ts";
import { isEnding, owes } from "../log/deferred.ts";
import { openCalls } from "../log/transcript.ts";
import { chosenBudget } from "../team/chosen.ts";
import { lacksRight } from "../team/rights-check.ts";
import { isCanceled } from "../team/waiting.ts";
import { colleaguesOf, mayUse } from "../team/work-below.ts";
import { budgetsOf, declareLimit } from "../turn/budget.ts";
import type { TurnContext, TurnOutcome } from "../turn/context/context.ts";
import { valuesOfTurn } from "../turn/context/turn-values.ts";
import { checksForSpeaker } from "./home-checks.ts";
import { POLL_MS } from "./runner.ts";
import { isUnreachable } from "./remote-log.ts";

/** Timeout in ms for the response of the assistant that took a hand-off, when the turn is stopped or this process is draining. */
const PARTING_MS = POLL_MS + 2_000;
const PAUSE_MS = 100;
const RETRY_MS = 5_000;
/** How long in ms an approved call may block the user's next messages while the assistant that has its tool is unreachable. */
const OWED_MS = 120_000;

/**
 * Delegates a part of a turn to the assistant to which the conversation was handed, in whichever process serves it. That speaker records
 * its entries through the conversation's owner, so this function only waits, and asks again whenever a host leaves the work unfinished.
 */
export async function delegate(
  mesh: Mesh,
  assistant: Assistant,
  context: TurnContext,
): Promise<TurnOutcome> {
  const { home, thread, state, turn, effects } = context;
  const [speaker, { signal }] = [turn.speaker!, effects];
  const lockSource = new Source(mesh, speaker, handoffLockThread(home, thread));
  let charged = { ...context, mesh, assistant };
  if (assistant.perTurn?.budget && !isEnding(turn)) {
    try {
      const budget = await chosenBudget({ ...charged, values: valuesOfTurn(assistant, turn) });
      charged = { ...charged, assistant: { ...assistant, budget } };
    } catch (error) {
      if (!signal.aborted) return { error: toMeshError(error) };
    }
  }
  const request = { home, thread, turn: turn.id, part: turn.earlier.length, about: context.about };
  const checks = checksForSpeaker(assistant);
  const speak = (pause: boolean, bounds: { signal?: AbortSignal; timeout?: number }) =>
    lockSource.sendCommand(
      "speak",
      { ...request, checks, budgets: budgetsOf(charged), pause },
      bounds,
    );
  const rest = (ms: number) => effects.resumable(() => sleep(ms, signal)).catch(() => undefined);

  const began = performance.now();
  let response: SpeakResult | undefined;
  while (!signal.aborted) {
    try {
      if (response === undefined) await declareLimit(charged);
      response = await effects.resumable(() => speak(false, { signal }));
      if (response.is === "ended" && response.error && response.unheard)
        throw fromWireError(response.error);
      if (response.is === "ended") return outcomeOf(response);
      if (response.is === "paused") await rest(PAUSE_MS);
    } catch (error) {
      if (signal.aborted) break;
      const fields = { err: error, assistant: home, conversation: thread };
      // After a hand-off, only the receiving assistant has an approved call's tool. If the turn gives up on it, the call stays owed.
      const blocksChat = state.waiting.length > 0 && performance.now() - began > OWED_MS;
      const isRefused = lacksRight(error);
      const isOwed = owes(turn) && turn.ending !== "stopped" && !blocksChat && !isRefused;
      const passes = isMeshError(error, "OVERLOADED") || isMeshError(error, "HALTED");
      if (isOwed || (passes && !turn.ending)) {
        mesh.log.warn(fields, `assistant ${speaker} has not taken its turn; trying again`);
        await rest(RETRY_MS);
        continue;
      }
      if (!(isUnreachable(error) || isRefused) || turn.ending) return { error: toMeshError(error) };
      const why = isRefused ? `cannot speak (${toMeshError(error).message})` : "does not answer";
      mesh.log.warn(fields, `assistant ${speaker} ${why}, so ${home} takes the conversation back`);
      const guards = assistant.checks?.before !== undefined;
      return { done: true, passesTo: { assistant: home, guards } };
    }
  }
  // Wait for the assistant that took the hand-off to record its running steps, before the turn ends here or moves to another owner.
  const hasLeft =
    response?.is === "paused" && mesh.agents.list(ASSISTANT_PREFIX + speaker).length === 0;
  for (let isRunning = !hasLeft; isRunning; isRunning = response?.is === "running") {
    response = await speak(!isEnding(turn), { timeout: PARTING_MS }).catch(() => undefined);
  }
  const outcome: TurnOutcome =
    response?.is === "ended" ? outcomeOf(response) : { error: toMeshError(signal.reason) };
  if (outcome.unstopped || !isCanceled(context)) return outcome;
  // A speaker without a host has not stopped its colleagues.
  const unstopped = colleaguesOf(openCalls(turn)).filter((name) =>
    mayUse(mesh, speaker, ASSISTANT_PREFIX + name),
  );
  return { ...outcome, unstopped };
}

function outcomeOf({
  error,
  summary,
  unstopped,
}: Extract<SpeakResult, { is: "ended" }>): TurnOutcome {
  return { ...(error ? { error: fromWireError(error) } : { done: true }), summary, unstopped };
}
