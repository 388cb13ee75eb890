// The checks of a conversation's own assistant are functions of its hosts. So after a hand-off, the
// speaker sends each text to the conversation's owner, which runs them.
import { forTenant, toTimerMs, type ThreadCall } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import type { CheckRequest, Judgement, SpeakRequest } from "../log/protocol/commands.ts";
import type { RunningTurn } from "../log/running-turn.ts";
import { listOf } from "../options.ts";
import { functionTimeoutMs } from "../turn/context/setting.ts";
import { valuesOfTurn } from "../turn/context/turn-values.ts";
import { judge, siteOutsideTurn } from "../turn/context/verdict.ts";

/** Time in ms for a text to reach the owner, and for the verdict to return. */
const TRAVEL_MS = 10_000;

/** Tells a speaker which texts it must send to the owner. */
export function checksForSpeaker(assistant: Assistant): SpeakRequest["checks"] {
  const count = (stage: CheckRequest["stage"]) => listOf<unknown>(assistant.checks?.[stage]).length;
  const stages = (["before", "after"] as const).filter((stage) => count(stage) > 0);
  const checkingMs = functionTimeoutMs(assistant) * Math.max(count("before"), count("after"));
  return { stages, timeoutMs: toTimerMs(checkingMs + TRAVEL_MS) };
}

/** Runs an assistant's checks on a text of the turn that another assistant executes for it. */
export function judgeForSpeaker(
  { mesh, assistant }: { readonly mesh: Mesh; readonly assistant: Assistant },
  check: CheckRequest,
  turn: RunningTurn,
  { thread, signal }: ThreadCall,
): Promise<Judgement> {
  const values = valuesOfTurn(assistant, turn);
  const site = siteOutsideTurn({ mesh, assistant, thread, values }, signal);
  return forTenant(site.conversation.tenant, () => judge(site, check, "speaker"));
}
