import { forModel, type Job, type JobWork } from "@plexus/core";
import type { JobOutcome } from "../log/protocol/job-commands.ts";
import { MAX_RESULT, effectOf } from "../log/job-words.ts";
import type { CallResult } from "../turn/tools/run-call.ts";

/**
 * Stores a job's outcome in the parent conversation. Resolves to false if the job has unread follow-up messages, and must continue.
 * @param sent the number of follow-up messages that the outcome answers
 */
export type Finish = (outcome: JobOutcome, sent?: number) => Promise<boolean>;

/** Characters reserved for the sentence which says that a result was truncated. */
const NOTICE_LENGTH = 100;

export function overdue({ deadlineMs }: JobWork): JobOutcome {
  const text = `The job has not ended within its deadline of ${deadlineMs / 1_000} s, and was stopped. It may have taken effect all the same.`;
  return { status: "failed", text };
}

/** The outcome of a job that Plexus cannot begin or continue. */
export function failure(job: Pick<Job, "kind" | "startedAt">, why: string): JobOutcome {
  return { status: "failed", text: why + effectOf(job) };
}

/**
 * Converts the result of a call to the outcome of its job.
 * @param showsExceptions the setting of the assistant that has the tool, which after a hand-off is not the conversation's own.
 */
export function outcomeOfCall(
  name: string,
  result: CallResult,
  showsExceptions = false,
): JobOutcome {
  const { output, attachments, failed } = forModel({
    name,
    output: result.output,
    attachments: [],
    failed: result.failed ?? false,
  });
  const text = typeof output === "string" ? output : JSON.stringify(output ?? null);
  const { userText, diagnostic = showsExceptions ? undefined : "JOB" } = result;
  const marks = { ...(userText !== undefined && { userText }), ...(diagnostic && { diagnostic }) };
  const fault = (failed || result.errors) && { fault: marks };
  return { status: failed ? "failed" : "completed", text, attachments, ...fault };
}

/** Truncates a job's result to the size that a conversation stores, and adds a notice of the truncation. */
export function bounded(outcome: JobOutcome): JobOutcome {
  const { text } = outcome;
  if (text.length <= MAX_RESULT) return outcome;
  const kept = text.slice(0, MAX_RESULT - NOTICE_LENGTH).toWellFormed();
  const notice = `[The result has ${text.length} characters. Only the first ${kept.length} were kept.]`;
  return { ...outcome, text: `${kept}\n${notice}` };
}
