import {
  MeshError,
  callDigest,
  executeAttempt,
  type AttemptFailure,
  type Permit,
  type RunningAttempt,
  type Work,
} from "@plexus/core";
import { isEnding } from "../log/deferred.ts";
import type { RunTurn, TurnContext, TurnOutcome } from "../turn/context/context.ts";
import { mayPostpone } from "../turn/postponement.ts";
import { postponedCalls } from "../turn/tools/postponed-calls.ts";
import type { Effects } from "./effects.ts";

/** Asks for the permission to execute a turn whose current step has lost this many processes. */
export type Admit = (deaths: number) => Permit | undefined;

/** Executes an attempt at a turn. The conversation's owner, maybe another process, concludes it. */
export async function execute(
  runTurn: RunTurn,
  context: Omit<TurnContext, "remarks"> & { readonly effects: Effects },
  admit: Admit,
): Promise<TurnOutcome> {
  const { turn, effects } = context;
  effects.stopIfDue();
  const attempt = {
    deathCount: () => ({ deaths: turn.lost }),
    // The log names the waiting calls, because they may come from an earlier turn.
    lastFailure: () => ({
      strays: turn.postponed?.strays,
      turn: turn.postponed?.hasProgressed ? undefined : turn.postponed?.turn,
      subject: postponedCalls(turn)
        .map(({ key }) => callDigest(key))
        .join(" "),
    }),
    run: ({ refusal }: RunningAttempt, work: Work) => {
      if (refusal && mayPostpone(turn, refusal)) return { error: refusal };
      effects.work = work;
      return runTurn({ ...context, remarks: new Map() });
    },
  };
  const quarantine = { admit: () => effects.admitted(admit(turn.lost)) };
  const executing = async () =>
    executeAttempt(quarantine, attempt, { claim: [], prepare: [] }, turnOutcomeOf);
  const outcome = (await executing().finally(() => effects.permit?.end()))!;
  if (isEnding(turn) || context.state.turn !== turn) effects.workEnd.announce("was canceled");
  else if (!("error" in outcome)) effects.workEnd.announce("has succeeded");
  // The other calls of a step go on if one of them could not begin.
  if ("error" in outcome) await effects.settled();
  return outcome;
}

/** Only the error reaches the conversation's owner, so it must say that a failure is final. */
function turnOutcomeOf(outcome: TurnOutcome | AttemptFailure): TurnOutcome {
  if (!("final" in outcome)) return outcome;
  return { error: new MeshError(outcome.error.code, outcome.error.message, { retryable: false }) };
}
