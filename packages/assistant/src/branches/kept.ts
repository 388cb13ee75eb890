import { quotedOutput, truncate, type PromptMessage } from "@plexus/core";
import { readActivity } from "../client/activity.ts";
import { entriesOf, type StoredLog } from "../client/backwards.ts";
import { withReferences } from "../files/references.ts";
import { detailsOf } from "../log/details.ts";
import type { KindsWith } from "../log/fates.ts";
import { resultsText } from "../log/job-words.ts";
import { filesOf, isAbandoned, jobInReceipt, ownJobs, type JobRecord } from "../log/jobs.ts";
import type { ConversationState } from "../log/state.ts";
import { shownCall, systemNote } from "../log/transcript.ts";
import type { Cut, Outcomes } from "./cut.ts";

/* A result belongs to its call. These functions find what has happened after a cut, and belongs to a call before it. */

/** The most calls that the note on an abandoned branch lists, and the most characters of each call and of each result. */
const MAX_LISTED = 50;
const MAX_QUOTED = 500;
const NOT_UNDONE =
  "The user has gone back to this point of the conversation. The calls below were made in the part that you no longer see, and nothing that they have done is undone. Do not do the same thing twice. If the user asks again for what has run, say that it has been done.";

/** The jobs whose calls lie before a cut. A call that waited for approval may have started its job after the cut. */
export function keptJobs(state: ConversationState, cut: Cut, { results }: Outcomes): JobRecord[] {
  const wasApproved = ({ job, work, position }: JobRecord) =>
    results.some(({ event, position: resultAt }) => {
      // A call that was stopped while it waited for its job has no receipt.
      const isOwn = (jobInReceipt(event) ?? job.id) === job.id && event.call.name === job.name;
      return isOwn && event.turn === work!.turn && position < resultAt;
    });
  return ownJobs(state).filter(
    (one) => !isAbandoned(one) && (one.position <= cut.position || wasApproved(one)),
  );
}

/** The open questions that these jobs have raised. */
export function questionsOf({ questions }: ConversationState, jobs: readonly JobRecord[]) {
  return questions.filter(
    ({ inJob }) => inJob && jobs.some(({ job }) => job.conversation === inJob),
  );
}

/** The range of entries that leave the branch at a cut, with the positions of those that stay. */
export function abandonedRange(
  state: ConversationState,
  cut: Cut,
  outcomes: Outcomes,
): Cut["range"] {
  const jobs = keptJobs(state, cut, outcomes);
  const { titledAt = 0, feedback } = detailsOf(state);
  const staying: Record<KindsWith<{ edit: "withCall" | "ifCurrent" }>, number[]> = {
    question: positionsOf([...outcomes.owed, ...questionsOf(state, jobs)]),
    answer: positionsOf(outcomes.answers),
    "tool-result": positionsOf(outcomes.results),
    job: jobs.flatMap((one) =>
      one.inSource ? [] : [one.position, one.resultAt?.[1] ?? 0, one.deliveredAt ?? 0],
    ),
    jobs: positionsOf(jobs.filter(({ inSource }) => inSource)),
    title: [titledAt],
    feedback: positionsOf(feedback?.values() ?? []),
  };
  const { after, keeps } = cut.range;
  const later = Object.values(staying)
    .flat()
    .filter((position) => position > after);
  return { after, keeps: [...new Set([...keeps, ...later])] };
}

function positionsOf(all: Iterable<{ readonly position: number }>): number[] {
  return Array.from(all, ({ position }) => position);
}

/** Builds the notes that repeat the results which the model has read only in abandoned turns, in the batches in which it read them. */
export async function repeatedResults(
  log: StoredLog,
  state: ConversationState,
  cut: Cut,
  outcomes: Outcomes,
): Promise<PromptMessage[]> {
  const staying = new Set(positionsOf(outcomes.results));
  const lost = keptJobs(state, cut, outcomes).filter(
    ({ readAt = 0, unread }) => !unread && readAt > cut.position && !staying.has(readAt),
  );
  const whole = new Map<string, JobRecord["result"]>();
  for await (const { event, position } of entriesOf(
    log,
    lost.map(({ resultAt }) => resultAt![1]),
  )) {
    if (event.type === "job")
      whole.set(event.job.id, withReferences(event.change?.result, position));
  }
  return Array.from(Map.groupBy(lost, ({ readAt }) => readAt).values(), (batch) => {
    const records = batch.map(({ readAt: _readAt, ...record }) =>
      Object.assign(record, { result: whole.get(record.job.id) ?? record.result! }),
    );
    return systemNote(resultsText(records), filesOf(records));
  });
}

/** Builds the note that tells the model which calls have run in the turns that it will no longer read. */
export async function abandonedRuns(
  log: StoredLog,
  state: ConversationState,
  cut: Cut,
  outcomes: Outcomes,
): Promise<PromptMessage[]> {
  const staying = new Set(positionsOf(outcomes.results));
  const jobs = new Set<unknown>(keptJobs(state, cut, outcomes).map(({ job }) => job.id));
  const { runs } = await readActivity(log, cut.position);
  const lines = runs
    .filter(({ position, job }) => !staying.has(position) && !jobs.has(job))
    // Approved calls come last, so that the limit drops the others first.
    .toSorted((a, b) => Number("approval" in a) - Number("approval" in b))
    .slice(-MAX_LISTED)
    .map(({ name, input, output, failed }) => {
      const call = truncate(shownCall({ name, input }), MAX_QUOTED);
      const result = typeof output === "string" ? output : quotedOutput(output);
      return `${call} ${failed ? "may have taken effect: find out before you repeat it" : "has run"}. Result: ${quotedOutput(truncate(result, MAX_QUOTED))}`;
    });
  return lines.length > 0 ? [systemNote([NOT_UNDONE, ...lines].join("\n"))] : [];
}
