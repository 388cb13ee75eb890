import { errorText, isMeshError, type AskingAssistant } from "@plexus/core";
import type { Source } from "../client/source.ts";
import type { JobOutcome } from "../log/job-commands.ts";
import { JOBS_FEATURE, hasEnded, type JobRecord } from "../log/jobs.ts";
import { contextIn } from "../log/message-context.ts";
import { readState, threadStateOf } from "../log/state.ts";
import { deleteAsked, sourceOfJob } from "../team/colleague.ts";
import { ChildView } from "./child-view.ts";
import { closeJob } from "./commands.ts";
import { persistently, type JobLink } from "./link.ts";
import { overdue, type Finish } from "./outcomes.ts";
import { readOn } from "./watch.ts";

/** Delay in ms before rereading a job's conversation state, which may still be busy after its last event has arrived. */
const RECHECK_MS = 1_000;
/** A message waits for a host until the job's deadline, within these bounds. */
const SEND_MS = { least: 3_000, most: 60_000 };

/** The bounds of sending a message to the assistant of a job. */
interface Sending {
  readonly signal: AbortSignal;
  readonly timeLeft: () => number;
  readonly isOverdue: () => Promise<boolean>;
}

/**
 * Sends a background job to another assistant, and follows that assistant's conversation until no work is left there. All steps are
 * idempotent, so any host can take the job over at any time.
 * @param rested called when the job no longer needs its concurrency slot
 */
export async function followAssistant(
  link: JobLink,
  record: JobRecord,
  finish: Finish,
  rested: () => void,
): Promise<void> {
  // A job that was canceled before it began has no conversation.
  if (record.job.conversation === undefined) return;
  const { mesh, thread } = link.source;
  const child = sourceOfJob(mesh, thread, record.job);
  const left = new AbortController();
  const signal = AbortSignal.any([link.leaving, link.ended, left.signal]);
  try {
    if (hasEnded(record.job)) return await cancelAssistantJob(link, child);
    const outcome = await follow(link, record, child, signal, finish, rested);
    if (outcome === undefined) return;
    rested();
    await finish(outcome);
    await cancelAssistantJob(link, child);
  } catch (error) {
    if (!link.ended.aborted) throw error;
    rested();
    await cancelAssistantJob(link, child);
    await link.sendCommand("updateJob", await link.rest());
  } finally {
    left.abort();
  }
}

/** Stops or deletes a canceled job's conversation, which a message in flight may have started after the parent was stopped or deleted. */
async function cancelAssistantJob(link: JobLink, child: Source): Promise<void> {
  await persistently(child, link.leaving, async () => {
    if (link.isDeleted) return deleteAsked(child);
    const last = await child.store.summary(child.thread).catch(unlessRefused);
    if (last && last.state !== "canceled") await closeJob(child, link.leaving);
  });
}

/** Follows a job's conversation. Resolves with an outcome if the job must be abandoned, or with nothing once its result is stored. */
async function follow(
  link: JobLink,
  record: JobRecord,
  child: Source,
  signal: AbortSignal,
  finish: Finish,
  rested: () => void,
): Promise<JobOutcome | undefined> {
  const { job, work } = record;
  const view = new ChildView(job.assistant!, (update) => link.update(update));
  const { message } = work!.input as { message: string };
  const timeLeft = () => {
    const began = Math.max(job.startedAt!, view.answeredAt);
    return view.isAsking ? Infinity : began + work!.deadlineMs - Date.now();
  };
  // A host that has just taken the job over has not read the answers and the result yet.
  const isOverdue = async () => timeLeft() <= 0 && (await hasReadAll(child, view));
  const sending = { signal, timeLeft, isOverdue };
  const refusal = await send(child, record, { id: work!.key, text: message }, sending, true);
  if (refusal) return refusal;
  void readOn(child, "0", signal, (event) => {
    view.handleEvent(event);
    if (view.hasRested) rested();
    if (event.type !== "text" && event.type !== "progress") link.wakeSignal.notify();
  });
  let [sent, relayed] = [0, record.relayed ?? 0];
  link.sent = Math.max(link.sent, record.messages?.length ?? 0);
  for (;;) {
    if (sent < link.sent) {
      const { messages = [] } = (await link.sendCommand("fetchJob", {}, signal)) ?? {};
      for (const more of messages.slice(sent)) {
        const refused = await send(child, record, more, sending, false);
        if (refused) return refused;
      }
      link.sent = Math.max(link.sent, (sent = messages.length));
    }
    while (relayed < view.news.length)
      await link.sendCommand("relayJob", { ...view.news[relayed]!, count: ++relayed }, signal);
    if (view.isDeleted) return { status: "canceled", text: "The job's conversation was deleted." };
    if (view.mayBeDone && (await persistently(child, signal, () => isAtRest(child, view)))) {
      if (relayed < view.news.length) continue;
      if (await finish(view.outcome, sent)) return undefined;
      link.sent = Math.max(link.sent, sent + 1);
      continue;
    }
    if (await persistently(child, signal, isOverdue)) return overdue(work!);
    const leftMs = timeLeft();
    const pauseMs = view.mayBeDone || leftMs <= 0 ? RECHECK_MS : leftMs;
    await link.wakeSignal.next(signal, pauseMs);
  }
}

async function isAtRest({ store, thread }: Source, view: ChildView): Promise<boolean> {
  const state = readState(await store.read(thread));
  return threadStateOf(state) === "over" && state.lastTurn === view.lastTurn;
}

async function hasReadAll({ store, thread }: Source, view: ChildView): Promise<boolean> {
  return readState(await store.read(thread)).lastTurn === view.lastTurn;
}

/** Sends a job's message, and resolves with a failed outcome if the assistant refuses it. Having no host fails only the first message. */
async function send(
  child: Source,
  { work }: JobRecord,
  { id, text }: { readonly id: string; readonly text: string },
  { signal, timeLeft, isOverdue }: Sending,
  isFirst: boolean,
): Promise<JobOutcome | undefined> {
  const caller = work!.caller as AskingAssistant;
  const message = { text, whileBusy: "steer", caller, ...contextIn(work) } as const;
  return persistently(child, signal, async () => {
    if (isFirst && (await child.store.summary(child.thread).catch(unlessRefused))) return undefined;
    try {
      // A message that is on its way is not given up for a cancellation, which has to follow it.
      const timeout = Math.min(Math.max(timeLeft(), SEND_MS.least), SEND_MS.most);
      await child.sendCommand("send", message, { id, timeout, feature: JOBS_FEATURE });
      return undefined;
    } catch (error) {
      const codes = ["INVALID_INPUT", "MESSAGE_TOO_LARGE", "UNAUTHORIZED", "UNTRUSTED"] as const;
      const isAbsent = isFirst && isMeshError(error, "NO_AGENT");
      if (isAbsent || codes.some((code) => isMeshError(error, code)))
        return { status: "failed", text: errorText(error) } as const;
      if (await isOverdue()) return overdue(work!);
      throw error;
    }
  });
}

/** Swallows `UNAUTHORIZED` from a read. The next command lacks the same permission, and its error names that permission. */
function unlessRefused(error: unknown): undefined {
  if (!isMeshError(error, "UNAUTHORIZED")) throw error;
}
