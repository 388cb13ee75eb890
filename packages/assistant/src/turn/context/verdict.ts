import {
  MeshError,
  NO_WORK,
  WAIT_DETAILS,
  conversationAt,
  isUnclear,
  outageOf,
  toMeshError,
  withFacts,
  withTimeout,
  type Work,
} from "@plexus/core";
import { z } from "zod";
import type { CheckRequest, Judgement } from "../../log/protocol/commands.ts";
import { listOf, type AssistantCheck } from "../../options.ts";
import { functionBounds, type TurnSetting } from "./setting.ts";
import { noteOf } from "../../log/notes.ts";

const verdictSchema = z.union([
  z.literal([true, undefined]).transform(() => null),
  z.strictObject({ block: z.string() }),
  z.strictObject({ rewrite: z.string() }),
  z.strictObject({ ask: z.string(), say: z.string().optional() }),
]);

/** The place where checks run. Outside a turn, its `effects` record nothing. */
export interface CheckSite extends Pick<
  TurnSetting,
  "mesh" | "assistant" | "thread" | "conversation" | "values" | "homeChecks" | "work"
> {
  readonly effects: Pick<TurnSetting["effects"], "record" | "signal">;
}

/** The site for checks that run outside a turn of this process. */
export function siteOutsideTurn(
  site: Pick<CheckSite, "mesh" | "assistant" | "thread" | "values">,
  signal: AbortSignal,
): CheckSite {
  const effects: CheckSite["effects"] = { signal, record: async (name, run) => run(name) };
  return { ...site, conversation: conversationAt(site.thread), effects, work: NO_WORK };
}

/** Whether the assistant that speaks, or the conversation's own, has checks of this kind. */
export function hasChecks(
  { assistant, homeChecks }: CheckSite,
  stage: CheckRequest["stage"],
): boolean {
  return (
    listOf<unknown>(assistant.checks?.[stage]).length > 0 ||
    homeChecks?.stages.includes(stage) === true
  );
}

/**
 * Runs checks in order, each as an effect, until a check blocks. After a check that asks for approval the later checks still run, so that
 * an approval does not skip them. After a hand-off, the checks of the conversation's own assistant see a message first and a reply last.
 * Rejects if a check fails.
 * @param name distinguishes the checked texts of one turn
 */
export async function judge(
  site: CheckSite,
  { stage, subject }: CheckRequest,
  name: string,
): Promise<Judgement> {
  const [judgeFirst, judgeLast] =
    stage === "before" ? [judgeAtHome, judgeHere] : [judgeHere, judgeAtHome];
  const first = await judgeFirst(site, { stage, subject }, name);
  if (first.block !== undefined) return first;
  const last = await judgeLast(site, { stage, subject: { ...subject, text: first.text } }, name);
  return last.block === undefined ? { ...last, ...first, text: last.text } : last;
}

async function judgeAtHome(
  { homeChecks, effects }: CheckSite,
  check: CheckRequest,
  name: string,
): Promise<Judgement> {
  if (!homeChecks?.stages.includes(check.stage)) return { text: check.subject.text };
  const { value } = await effects.record(`check.home.${name}`, async () =>
    noteOf(await homeChecks.judge(check, effects.signal)),
  );
  return value;
}

async function judgeHere(
  setting: CheckSite,
  { stage, subject }: CheckRequest,
  name: string,
): Promise<Judgement> {
  const checks = listOf<unknown>(setting.assistant.checks?.[stage]) as AssistantCheck<
    typeof subject
  >[];
  let judgement: Judgement = { text: subject.text };
  for (const [index, check] of checks.entries()) {
    const { text } = judgement;
    const { value } = await setting.effects.record(`check.${index}.${name}`, async () =>
      noteOf(await verdictOf(setting, check, { ...subject, text })),
    );
    if (value === null) continue;
    if ("block" in value) return { text, block: value.block };
    judgement =
      "rewrite" in value ? { ...judgement, text: value.rewrite } : { ...value, ...judgement };
  }
  return judgement;
}

async function verdictOf<Subject>(
  setting: CheckSite,
  check: AssistantCheck<Subject>,
  subject: Subject,
): Promise<z.output<typeof verdictSchema>> {
  const { assistant, conversation, effects, mesh, thread, values } = setting;
  const bounds = { what: "The check", ...functionBounds(setting) };
  try {
    const given = await withTimeout(
      (signal) => check(subject, { conversation, signal, ...values }),
      bounds,
    );
    const verdict = verdictSchema.safeParse(given);
    if (verdict.success) return verdict.data;
    throw new TypeError("A check returns nothing, true, { block }, { rewrite } or { ask, say }.");
  } catch (err) {
    effects.signal.throwIfAborted();
    // Only log the check's error: it may quote the text, and readers get the turn's error.
    const text = `A check of ${assistant.name} has failed, so nothing was let through.`;
    mesh.log.warn({ err, assistant: assistant.name, conversation: thread }, text);
    throw failureOf(setting.work, toMeshError(err), `${text} The log of its host says why.`);
  }
}

/** The error of a turn whose check has failed. For an unattended turn it keeps what decides between a wait and another attempt. */
function failureOf(work: Work, thrown: MeshError, text: string): MeshError {
  if (!work.step?.onWait.isUnattended) return new MeshError("AGENT_FAILED", text);
  const { code, retryable, details } = thrown;
  const kept = Object.entries(details ?? {}).filter(([field]) => WAIT_DETAILS.has(field));
  const failure = new MeshError(code, text, {
    retryable: retryable || code === "AGENT_FAILED",
    details: typeof details === "number" ? details : Object.fromEntries(kept),
  });
  const outage = outageOf(thrown);
  if (outage) withFacts(failure, { outage });
  return isUnclear(thrown) ? Object.assign(failure, { unclear: true }) : failure;
}
