import {
  ASSISTANT_PREFIX,
  errorText,
  isMeshError,
  type AskingAssistant,
  type SettledQuestion,
} from "@plexus/core";
import type { ConversationEvent } from "../client/events.ts";
import type { Source } from "../client/source.ts";
import type { JobOutcome } from "../log/protocol/job-commands.ts";
import type { JobRecord } from "../log/jobs.ts";
import { contextIn } from "../log/message-context.ts";
import { readState, threadStateOf } from "../log/state.ts";
import { sourceOfJob } from "../team/colleague.ts";
import { ChildView } from "./child-view.ts";
import { persistently, type JobLink } from "./link.ts";
import { failure, overdue, type Finish } from "./outcomes.ts";
import { readOn } from "./watch.ts";

/** Delay in ms before rereading a job's conversation state, which may still be busy after its last event has arrived. */
const RECHECK_MS = 1_000;
/** A message waits for a host until the job's deadline, within these bounds. */
const SEND_MS = { least: 3_000, most: 60_000 };

interface Following {
  readonly finish: Finish;
  readonly releaseSlot: () => void;
  /** Ends the following, because this host may not read the job's conversation. */
  readonly refuse: (error: unknown) => void;
}

/** The bounds of sending a message to the assistant of a job. */
interface Sending {
  readonly signal: AbortSignal;
  readonly timeLeft: () => number;
  readonly isOverdue: () => Promise<boolean>;
}

/**
 * Sends a background job to another assistant, and follows that assistant's conversation until no work is left there. All steps are
 * idempotent, so any host can take the job over at any time.
 * @param releaseSlot called when the job no longer needs its concurrency slot
 */
export async function followAssistant(
  link: JobLink,
  finish: Finish,
  releaseSlot: () => void,
): Promise<void> {
  const left = new AbortController();
  const signal = AbortSignal.any([link.leaving, link.ended, left.signal]);
  try {
    const refuse = (error: unknown) => left.abort(error);
    const outcome =
      (await awaitHost(link, signal)) ??
      (await follow(link, await link.begin(), signal, { finish, releaseSlot, refuse }));
    if (outcome) await finish(outcome);
  } finally {
    left.abort();
  }
}

const sendingMs = (leftMs: number) => Math.min(Math.max(leftMs, SEND_MS.least), SEND_MS.most);

/** Keeps a job from beginning while its assistant has no host. Resolves with a failure if none comes, unless a person has approved it. */
async function awaitHost(link: JobLink, signal: AbortSignal): Promise<JobOutcome | undefined> {
  const { job, work } = link.record!;
  const [{ agents }, agent] = [link.source.mesh, ASSISTANT_PREFIX + job.assistant!];
  if (job.startedAt || agents.list(agent).length > 0) return undefined;
  if (work!.approved) return link.postpone(`a host of ${job.assistant}`);
  try {
    await agents.waitFor(agent, { timeout: sendingMs(work!.deadlineMs), signal });
    return undefined;
  } catch (error) {
    if (!isMeshError(error, "NO_AGENT")) throw error;
    return failure(job, `Assistant ${job.assistant} has no host.`);
  }
}

/** Follows a job's conversation. Resolves with an outcome if the job must be abandoned, or with nothing once its result is stored. */
async function follow(
  link: JobLink,
  record: JobRecord,
  signal: AbortSignal,
  { finish, releaseSlot, refuse }: Following,
): Promise<JobOutcome | undefined> {
  const { job, work } = record;
  const child = sourceOfJob(link.source.mesh, link.source.thread, job);
  const view = new ChildView(job.assistant!, (update) => link.update(update));
  const { message } = work!.input as { message: string };
  const timeLeft = () => {
    const began = Math.max(job.startedAt!, view.clockStart);
    return view.isAsking ? Infinity : began + work!.deadlineMs - Date.now();
  };
  // A host that has just taken the job over has not read the questions, the answers and the result yet. They may stop the clock.
  const isOverdue = async () =>
    timeLeft() <= 0 && (await hasReadAll(child, view)) && timeLeft() <= 0;
  const sending = { signal, timeLeft, isOverdue };
  const refusal = await send(child, record, { id: work!.key, text: message }, sending, true);
  if (refusal) return refusal;
  const onEvent = (event: ConversationEvent): void => {
    view.handleEvent(event);
    if (view.needsNoSlot) releaseSlot();
    if (event.type !== "text" && event.type !== "progress") link.wakeSignal.notify();
  };
  void readOn(child, "0", signal, onEvent, refuse);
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
    while (relayed < view.news.length) {
      const news = view.news[relayed]!;
      const settled = await persistently(child, signal, () => withCommandIds(child, news.settled));
      await link.sendCommand("relayJob", { ...news, settled, count: ++relayed }, signal);
    }
    // Decide this before looking for a result, which may be among the events that are read meanwhile.
    const isLate = await persistently(child, signal, isOverdue);
    if (view.isDeleted) return { status: "canceled", text: "The job's conversation was deleted." };
    if (view.mayBeDone && (await persistently(child, signal, () => isAtRest(child, view)))) {
      if (relayed < view.news.length) continue;
      if (await finish(view.outcome, sent)) return undefined;
      link.sent = Math.max(link.sent, sent + 1);
      continue;
    }
    if (isLate) return overdue(work!);
    const leftMs = timeLeft();
    const pauseMs = view.mayBeDone || leftMs <= 0 ? RECHECK_MS : leftMs;
    await link.wakeSignal.next(signal, pauseMs);
  }
}

/** Gives relayed answers the ids of their commands, which events lack. A command that its own answer has overtaken then still succeeds. */
async function withCommandIds(
  { store, thread }: Source,
  settled: readonly SettledQuestion[],
): Promise<SettledQuestion[]> {
  if (settled.length === 0) return [];
  const { receipts } = readState(await store.read(thread));
  return settled.map((one) => {
    const command = receipts.get(one.answer.id)?.[1];
    return typeof command === "string" ? { ...one, answer: { ...one.answer, command } } : one;
  });
}

async function isAtRest({ store, thread }: Source, view: ChildView): Promise<boolean> {
  const state = readState(await store.read(thread));
  // A stop that waits for an absent colleague does not hold back the job's result.
  return threadStateOf({ ...state, erasures: [] }) === "over" && state.lastTurn === view.lastTurn;
}

async function hasReadAll({ store, thread }: Source, view: ChildView): Promise<boolean> {
  const { title, lastTurn } = readState(await store.read(thread));
  return lastTurn === view.lastTurn && (title === undefined || view.clockStart > 0);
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
      const timeout = sendingMs(timeLeft());
      await child.sendCommand("send", message, { id, timeout });
      return undefined;
    } catch (error) {
      const codes = ["INVALID_INPUT", "MESSAGE_TOO_LARGE", "UNAUTHORIZED", "UNTRUSTED"] as const;
      const isAbsent = isFirst && isMeshError(error, "NO_AGENT");
      if (isAbsent && work!.approved) throw error;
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
