import { randomUUID } from "node:crypto";
import {
  truncate,
  type Job,
  type JobEntry,
  type SettledQuestion,
  type TurnCost,
} from "@plexus/core";
import type { JobOutcome } from "../log/protocol/job-commands.ts";
import { MAX_BATCH, effectOf, endingOf, resultsText } from "../log/job-words.ts";
import {
  hasEnded,
  isWithin,
  jobsNote,
  ownJobs,
  type Delivery,
  type JobRecord,
} from "../log/jobs.ts";
import { contextIn } from "../log/message-context.ts";
import type { Input, RunningTurn } from "../log/running-turn.ts";
import { requestOfWakeUp } from "../log/wake-ups.ts";
import { FREE, plus } from "../turn/turn-end.ts";
import type { OwnedLog } from "./owned-log.ts";
import { resumes } from "../log/unattended.ts";

/* The entries with which the owner of a conversation ends jobs, and gives their results to the model. */

type Log = Pick<OwnedLog, "state" | "add" | "thread">;

const MAX_ERROR = 500;
const TURN_FAILED = "The turn of the reminder has failed.";
const ENDED = "The job has ended, so the request is withdrawn.";

/** Ends a background job and the unfinished jobs that it has started, and closes its open approval requests. */
export function endJob(log: Log, record: JobRecord, outcome: JobOutcome, delivery: Delivery): void {
  const { status, text, attachments, fault } = outcome;
  const {
    job: { id },
    task,
    taskAgent,
  } = record;
  for (const { job } of log.state.jobs!.records.values()) {
    if (job.id !== id && isWithin(job, id) && !hasEnded(job))
      log.add({ type: "job", job: ended(job, "canceled", `Job ${id} has ended.${effectOf(job)}`) });
  }
  if (record.job.kind === "tool" && record.work && status !== "completed") {
    const how = status === "canceled" ? "was canceled" : "has ended";
    void log.thread.handover?.withdrawQuestions?.({ run: record.work.turn, step: id }, how);
  }
  const isDueReminder = record.job.kind === "reminder" && status === "completed";
  const result = { text, ...(attachments?.length && { attachments }) };
  log.add({
    type: "job",
    job: { ...ended(record.job, status, text), ...(fault && { fault }) },
    change: {
      result,
      unread: delivery,
      ...(task && { task }),
      ...(taskAgent && { taskAgent }),
      ...(isDueReminder && { undelivered: true as const }),
    },
  });
  const settled = (record.asking ?? []).map(({ id: question, call }): SettledQuestion => {
    const answer = { type: "answer", id: question, command: `withdrawn ${question}` } as const;
    const withdrawn = { ...answer, approved: false, reason: ENDED, ended: "withdrawn" } as const;
    return { answer: withdrawn, call, outcome: ENDED, failed: true };
  });
  if (settled.length > 0) relay(log, record, { asked: [], settled });
}

function ended(open: Job, status: Job["status"], text: string): Job {
  const { progress: _, ...job } = open;
  const error = status !== "completed" && { error: truncate(text, MAX_ERROR) };
  return { ...job, status, ...error, endedAt: Date.now() };
}

/** Copies a background job's questions, or their outcomes, into the parent conversation as a report. Its turn calls no model. */
export function relay(
  log: Log,
  { job, work, relayed = 0 }: JobRecord,
  {
    asked,
    settled,
  }: Pick<Extract<Parameters<Log["add"]>[0], { type: "report" }>, "asked" | "settled">,
): void {
  log.add({
    type: "report",
    id: randomUUID(),
    assistant: job.assistant!,
    text: settled.map(({ outcome }) => outcome).join("\n"),
    waiting: asked.map(({ call }) => call),
    cost: FREE,
    asked,
    settled,
    relays: { job: job.id, conversation: job.conversation!, count: relayed + 1 },
    ...contextIn(work),
  });
}

const wakes = ({ job, unread }: JobRecord) => !hasEnded(job) || (unread ?? "quiet") !== "quiet";

/** Cancels the jobs that `isMeant` selects, and keeps their unread results from starting a turn. False if there was nothing to stop. */
export function stopJobs(log: Log, why: string, isMeant: (record: JobRecord) => boolean): boolean {
  const meant = ownJobs(log.state).filter(isMeant).filter(wakes);
  for (const record of meant) {
    if (hasEnded(record.job)) change(log, record, { unread: "quiet" });
    else endJob(log, record, { status: "canceled", text: why + effectOf(record.job) }, "quiet");
  }
  return meant.length > 0;
}

/** Cancels the jobs of a turn whose caller has stopped it while this assistant had no host. */
export function callOffJobs(log: Log, turn: string): void {
  stopJobs(log, "The work was called off.", ({ work }) => work!.turn === turn);
}

/** Adds an entry that changes only the owner's bookkeeping. */
export function change(log: Log, { job }: JobRecord, to: NonNullable<JobEntry["change"]>): void {
  log.add({ type: "job", job, change: to });
}

/**
 * Delivers finished jobs' results before a turn begins. Due results start a turn if nothing else waits, so a user's message goes first.
 * Results that start no turn are added to the model's history before the next message.
 */
export function announceJobs(log: Log): void {
  const { jobs, waiting } = log.state;
  if (jobs === undefined) return;
  const unread = ownJobs(log.state).filter((one) => one.unread);
  if (waiting.length === 0 && jobs.due) {
    const batch = unread.slice(0, MAX_BATCH);
    const newest = batch.findLast((one) => one.unread !== "quiet") ?? batch.at(-1)!;
    const attachments = batch.flatMap(({ result }) => result?.attachments ?? []);
    const open = ownJobs(log.state).filter(({ job }) => !hasEnded(job) && !job.dueAt).length;
    const rest = unread.length - batch.length + open;
    const outlook = rest > 0 ? `The results of ${rest} more jobs will follow. ` : "";
    log.add({
      type: "report",
      id: randomUUID(),
      assistant: batch[0]!.job.assistant ?? "",
      text: batch.map(({ job }) => endingOf(job)).join("\n"),
      note: `${resultsText(batch)}\n${outlook}Go on with your task, and tell the user what is new.`,
      ...(attachments.length > 0 && { attachments }),
      jobs: batch.map(({ job }) => job.id),
      waiting: [],
      cost: costOfJobs(batch),
      asked: [],
      settled: [],
      ...contextIn(newest.work),
      request: requestOfWakeUp(newest),
    });
  } else if (waiting[0]?.type === "message") {
    const batch = unread.filter((one) => one.unread === "quiet").slice(0, MAX_BATCH);
    const read = batch.map(({ job }) => job.id);
    if (read.length > 0) log.add(jobsNote({ text: resultsText(batch), read }));
  }
}

/** Ends the reminders that an ending turn has read, unless interrupted work still waits for its next turn. */
export function endReminders(log: Log, hasFailed: boolean): void {
  if (log.state.waiting.some(resumes)) return;
  for (const { job } of ownJobs(log.state).filter((one) => one.undelivered && !one.unread))
    log.add(
      hasFailed
        ? {
            type: "job",
            job: ended(job, "failed", TURN_FAILED),
            change: { failedIn: log.state.turn!.id },
          }
        : { type: "job", job, change: {} },
    );
}

/** Sets the reminders of a failed turn running again, if the turn that has just begun retries or regenerates that one. */
export function reopenReminders(
  log: Log,
  inputs: readonly Input[],
  regenerates: string | undefined,
): void {
  for (const { job, failedIn } of log.state.jobs?.records.values() ?? []) {
    if (failedIn === undefined || job.status !== "failed") continue;
    const isRetried = inputs.some(
      (one) => one.type !== "carried" && one.request?.resumes === failedIn,
    );
    if (!isRetried && regenerates !== failedIn) continue;
    const { error: _, ...due } = job;
    log.add({ type: "job", job: { ...due, status: "completed" }, change: { undelivered: true } });
  }
}

/** The cost of the jobs that no turn has counted yet. */
export function costOfJobs(records: readonly JobRecord[]): TurnCost {
  const uncounted = records.filter(({ readAt }) => readAt === undefined);
  return uncounted.map(({ job }) => job.cost ?? FREE).reduce(plus, FREE);
}

/** Cancels the unstarted jobs whose tool call has no result when the turn ends: their host may have died before submitting the task. */
export function afterTurnOfJobs(log: OwnedLog, turn: RunningTurn): void {
  if (log.state.jobs === undefined) return;
  const parts = [...turn.earlier, turn];
  const steps = parts.flatMap((part) => part.steps).filter((one) => one.type === "tool-result");
  const receipts = new Set(steps.map(({ output }) => (Object(output) as { job?: unknown }).job));
  const isOrphan = ({ job, work }: JobRecord) =>
    work!.turn === turn.id && !hasEnded(job) && !job.startedAt && !receipts.has(job.id);
  stopJobs(log, "The turn has ended before the job had begun.", isOrphan);
}
