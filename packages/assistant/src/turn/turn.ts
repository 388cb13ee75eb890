import {
  ASSISTANT_PREFIX,
  beginSpan,
  conversationAt,
  forTenant,
  toMeshError,
  withinRequest,
  type Summary,
} from "@plexus/core";
import { haltsOf } from "@plexus/mesh";
import { asStep } from "@plexus/workflow";
import { requestOf } from "../log/running-turn.ts";
import { cascadesOf, isUnattended } from "../log/unattended.ts";
import { declareLimit } from "./budget.ts";
import { settleOwedCalls } from "./tools/calls.ts";
import { admitInputs } from "./checks.ts";
import type { TurnContext, TurnOutcome } from "./context/context.ts";
import { DefinitionRecorder } from "./definition.ts";
import { runLoop } from "./loop.ts";
import { admitReasons } from "./tools/reason.ts";
import { evalLimitsOf, type Served, type TurnSetting } from "./context/setting.ts";
import { needsNoReply } from "./tools/user-calls.ts";

/** Executes a turn for the tenant, within the budgets and in the trace of the request that has caused it, in whichever process. */
export async function runTurn(served: Served, context: TurnContext): Promise<TurnOutcome> {
  const { home, thread, turn } = context;
  const {
    mesh,
    assistant: { name },
  } = served;
  const forgettable = context.about !== undefined;
  const setting = { ...served, ...context, conversation: conversationAt(thread) };
  const { budgets = [], trace: parent, chain } = requestOf(turn) ?? {};
  // The hops of a request do not limit the answer to a person, but only the work that this answer starts in the background.
  const inherited =
    isUnattended(turn) || context.state.caller ? chain : chain && { ...chain, hopsLeft: undefined };
  // Like a group of events, a turn continues the first of its cascades that is not stopped.
  const cascades = cascadesOf(turn);
  const cascade = cascades.at(cascades.findIndex((one) => !one || !haltsOf(mesh).stopOf(one)));
  const describe = () => ({
    name: `invoke_agent ${name}`,
    attributes: {
      "gen_ai.operation.name": "invoke_agent",
      "gen_ai.agent.name": name,
      "gen_ai.conversation.id": thread,
      "plexus.run": turn.id,
      "plexus.threads": ASSISTANT_PREFIX + home,
    },
  });
  const span = beginSpan(describe, {
    parent,
    client: parent && mesh.client,
    discreet: forgettable,
  });
  const step = { graph: ASSISTANT_PREFIX + home, thread, run: turn.id, step: "turn" };
  const run = () =>
    forTenant(setting.conversation.tenant, () =>
      asStep(step, (work) => runPhases({ ...setting, work }), isUnattended(turn), setting.effects),
    );
  const outcome = await withinRequest(
    budgets,
    () => (span ? span.run(run) : run()),
    inherited && { ...inherited, cascade },
    { cascade, payer: chain?.payer },
  );
  if ("error" in outcome) span?.fail(outcome.error);
  else span?.end();
  return outcome;
}

async function runPhases(setting: TurnSetting): Promise<TurnOutcome> {
  let summary: Summary | undefined;
  const recorder = new DefinitionRecorder(setting);
  try {
    Object.assign(setting, evalLimitsOf(setting.assistant)?.restrict(setting));
    await admitReasons(setting);
    await settleOwedCalls(setting);
    // Resolve `version` only now, so that approved calls have already run even if the user's `version` function throws.
    await recorder.chooseVersion(setting.values);
    if (needsNoReply(setting)) return { done: true };
    if (!(await admitInputs(setting))) return { done: true };
    await declareLimit(setting);
    await runLoop(setting, (made) => (summary = made), recorder);
    return { done: true, summary };
  } catch (error) {
    return { error: toMeshError(error), summary };
  } finally {
    recorder.noteIfUnasked();
  }
}
