import { forModel, type AnswerEntry, type ToolResultEntry } from "@plexus/core";
import { Abandoned } from "../log/branch.ts";
import { jobInReceipt } from "../log/jobs.ts";
import { entriesBackwards, type StoredLog } from "./backwards.ts";

/** A call that has reached its tool, in a turn or as a background job. */
export interface ToolRun {
  readonly position: number;
  readonly at: number;
  readonly name: string;
  readonly input: unknown;
  /** The result as a model reads it, without its files. */
  readonly output: unknown;
  /** True if the call has failed or has no result. It may have taken effect all the same. */
  readonly failed: boolean;
  /** The id of the job that ran the call. */
  readonly job?: string;
  readonly approval?: { readonly by?: string | undefined } | undefined;
  /** True if an edit has taken the result off the current branch. */
  readonly isAbandoned: boolean;
}

/** The tool calls and the cost of a conversation on all its branches, because an edit undoes neither. */
export interface Activity {
  /** The oldest first. */
  readonly runs: ToolRun[];
  readonly costUsd: number;
  readonly unpriced: boolean;
}

/** These tools of Plexus act only on the conversation's own skills and jobs. */
// oxfmt-ignore
const BUILT_IN = new Set(["load_skill", "read_skill_file", "current_time", "list_jobs", "cancel_job", "wait_for_jobs", "message_job"]);

const NO_RESULT = "The call has begun, and has no result.";

/** Reads the activity after a position, or since the last deletion. */
export async function readActivity(log: StoredLog, after = 0, upTo = Infinity): Promise<Activity> {
  const abandoned = new Abandoned();
  const runs: ToolRun[] = [];
  /** The results whose answers come earlier in the log, by the id of the question. */
  const asked = new Map<string, ToolRun>();
  /** The ids of the calls that have a result or a question, and of the jobs whose last state is known. */
  const [settled, jobs] = [new Set<string>(), new Set<string>()];
  let [costUsd, unpriced, hasEnded] = [0, false, false];
  for await (const entry of entriesBackwards(log, after, upTo)) {
    const { event, position, at } = entry;
    if (event.type === "deleted") break;
    const place = { position, at, isAbandoned: abandoned.skips(entry) };
    if (event.type === "question" || event.type === "tool-result") settled.add(event.call.id);
    if (event.type === "turn-end") {
      costUsd += event.costUsd;
      unpriced ||= event.unpriced === true;
      hasEnded = true;
    } else if (event.type === "reply") {
      // A turn that ends stores a result for each call that has not begun.
      for (const { id, name, input } of event.toolCalls)
        if (!settled.delete(id) && hasEnded && !BUILT_IN.has(name))
          runs.push({ ...place, name, input, output: NO_RESULT, failed: true });
    } else if (event.type === "tool-result" && isOwnWork(event) && !event.notRun) {
      const { name, input } = event.call;
      const { output, failed } = forModel({ name, output: event.output, failed: !!event.failed });
      const run = { ...place, name, input, output, failed };
      if (event.question !== undefined) asked.set(event.question, run);
      else if (!event.failed || event.ms > 0) runs.push(run); // a refused call takes no time
    } else if (event.type === "answer" && asked.has(event.id) && isApproval(event)) {
      runs.push({ ...asked.get(event.id)!, approval: { by: event.by } });
    } else if (event.type === "job" && (event.change?.result || event.change?.begun)) {
      const { id, kind, name, input, status, finishedAnyway, startedAt } = event.job;
      const failed = status !== "completed" && !finishedAnyway;
      const output = event.change.result?.text ?? NO_RESULT;
      if ((kind === "tool" || kind === "capability") && (!failed || startedAt) && !jobs.has(id))
        runs.push({ ...place, name, input, output, failed, job: id });
      jobs.add(id);
    }
  }
  return { runs: runs.toSorted((a, b) => a.position - b.position), costUsd, unpriced };
}

/** False for a hand-off, and for a call that passes its work to a job or a colleague, which record what they do. */
function isOwnWork(result: ToolResultEntry): boolean {
  const { name } = result.call;
  const isColleague = name.startsWith("ask_") && result.cost !== undefined;
  const isJob = /^job-\d+$/.test(jobInReceipt(result) ?? "");
  return !result.passesTo && !isColleague && !isJob && !BUILT_IN.has(name);
}

/** The value that a user gives to a tool also counts as `approved`, but runs nothing. */
function isApproval(answer: AnswerEntry): boolean {
  return answer.approved && !("output" in answer || "error" in answer);
}
