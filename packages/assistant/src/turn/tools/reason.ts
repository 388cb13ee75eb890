import type { MessageContext } from "@plexus/core";
import { owedCalls } from "../../log/deferred.ts";
import { ADMISSION, admissionEffect } from "../../log/transcript.ts";
import type { TurnSetting } from "../context/setting.ts";
import { valuesOf } from "../context/turn-values.ts";
import { judge, siteOutsideTurn, type CheckSite } from "../context/verdict.ts";

/* The reason with which a user refuses a call is a text of that user, so it passes the `before` checks like a message. */

/** Checks the users' refusal reasons among a turn's inputs, and records the text that the model may read. */
export async function admitReasons(setting: TurnSetting): Promise<void> {
  for (const { id, reason, guarded } of owedCalls(setting.turn)) {
    if (!guarded || reason === undefined) continue;
    const value = (await checked(setting, reason, `reason.${id}`)) ?? null;
    await setting.effects.record(admissionEffect(id), () => ADMISSION.of(value));
  }
}

/** Checks a reason outside a turn, before it is forwarded to another assistant. Returns undefined if the reason does not pass. */
export async function screened(
  site: Pick<CheckSite, "mesh" | "assistant" | "thread">,
  context: MessageContext,
  reason: string,
): Promise<string | undefined> {
  const values = valuesOf(site.assistant, context);
  const { signal } = new AbortController();
  return checked(siteOutsideTurn({ ...site, values }, signal), reason, "reason");
}

/** Runs the `before` checks on a text. Returns undefined if they block it, hold it or fail. The user's refusal itself still counts. */
export async function checked(
  site: CheckSite,
  text: string,
  name: string,
): Promise<string | undefined> {
  const subject = { text, attachments: [] };
  const judgement = await judge(site, { stage: "before", subject }, name).catch(() => {
    site.effects.signal.throwIfAborted();
    return undefined;
  });
  return judgement?.block === undefined && judgement?.ask === undefined
    ? judgement?.text
    : undefined;
}
