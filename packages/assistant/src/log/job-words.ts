import { quotedOutput, truncate, type Job } from "@plexus/core";
import type { JobRecord } from "./jobs.ts";

/** Maximum characters of the job results that the model gets at once: about 16,000 tokens. A single result may use them all. */
export const MAX_RESULT = 64_000;
/** Maximum number of job results that the model gets at once. That leaves 320 characters for each result. */
export const MAX_BATCH = 200;
const MAX_INPUT = 1_000;

/** A reminder counts as late after this many ms. A timer on a running host takes less. */
const LATE_MS = 3_000;

/** Ends the system prompt of an assistant that works as a job. */
export const AS_JOB =
  "You are doing a background job for another assistant. It gets only your last answer, once all your own jobs, reminders and approvals have ended. So make that answer complete, and repeat in it what matters from your earlier answers.";

const ENDINGS: Partial<Record<Job["status"], string>> = {
  completed: "has completed",
  failed: "has failed",
  canceled: "was canceled",
};

/** Shortens a value for display in a job's status: returns the value itself if it is small, or else the start of its JSON text. */
export function excerptOf(value: unknown): unknown {
  const json = JSON.stringify(value ?? null);
  return json.length <= MAX_INPUT ? (value ?? null) : truncate(json, MAX_INPUT);
}

/** Formats the tool call that started a job as `name(input)`, with the input truncated to `length` characters. */
export function askedIn({ name, input }: Job, length: number): string {
  return `${name}(${truncate(typeof input === "string" ? input : JSON.stringify(input), length)})`;
}

export const endingOf = ({ id, status }: Job): string => `${id} ${ENDINGS[status]}.`;

/** The results of jobs for the model. Each restates what was asked, and all together keep to {@link MAX_RESULT}. */
export function resultsText(records: readonly JobRecord[], now = Date.now()): string {
  const lengths = records.map(({ result }) => result?.text.length ?? 0);
  const share = fairShare(lengths, MAX_RESULT);
  const askLength = Math.min(MAX_INPUT, Math.floor(MAX_RESULT / 3 / records.length));
  const lines = records.map(({ job, result, inSource }) => {
    const text = result?.text ?? "";
    if (inSource) return `${job.id}, ${askedIn(job, askLength)}: ${text}`;
    if (job.kind === "reminder" && job.status === "completed")
      return `Your reminder ${job.id} for ${new Date(job.dueAt!).toISOString()} is due. Your note: ${quotedOutput(truncate(text, share))}`;
    return `${job.id}, ${askedIn(job, askLength)}, ${ENDINGS[job.status]}: ${quotedOutput(truncate(text, share))}`;
  });
  const isCut = records.some(
    ({ readAt, result }) => readAt !== undefined || (result?.text.length ?? 0) > share,
  );
  const hint = "\nA result may be cut. To read one whole, call wait_for_jobs with its id alone.";
  return withLateness(lines.join("\n") + (isCut ? hint : ""), records, now);
}

/** Ends a text with a line for each of these reminders that is late, in place of any earlier such line. */
export function withLateness(text: string, records: readonly JobRecord[], now: number): string {
  const late = records.filter(
    ({ job }) => job.status === "completed" && now - (job.dueAt ?? now) >= LATE_MS,
  );
  const lines = late.map(
    ({ job }) =>
      `\nThe reminder ${job.id} is late: it is now ${new Date(now).toISOString()} or later. Consider whether it still applies.`,
  );
  return late.length === 0
    ? text
    : text.replaceAll(/\nThe reminder job-\d+ is late: .*/g, "") + lines.join("");
}

/** The largest length to which texts can be cut so that they fit `total` together. Short texts leave their room to long ones. */
function fairShare(lengths: readonly number[], total: number): number {
  let left = total;
  for (const [at, length] of lengths.toSorted((a, b) => a - b).entries()) {
    const share = Math.floor(left / (lengths.length - at));
    if (length > share) return share;
    left -= length;
  }
  return total;
}

/** The sentence that follows the reason why a job has ended without a result. */
export function effectOf({ kind, startedAt }: Pick<Job, "kind" | "startedAt">): string {
  if (kind === "reminder") return "";
  return startedAt
    ? " The job had begun, so it may have taken effect: find out before you repeat it."
    : " The job had not begun.";
}
