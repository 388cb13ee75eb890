import { forModel, type AnswerEntry, type ToolResultEntry } from "@plexus/core";
import { Abandoned } from "../log/branch.ts";
import { jobInReceipt } from "../log/jobs.ts";
import { entriesBackwards, type StoredLog } from "./backwards.ts";

/** A call that a tool has carried out, in a turn or as a background job. */
export interface ToolRun {
  readonly position: number;
  readonly at: number;
  readonly name: string;
  readonly input: unknown;
  /** The result as a model reads it, without its files. */
  readonly output: unknown;
  readonly failed: boolean;
  /** The id of the job that ran the call. */
  readonly job?: string;
  readonly approval?: { readonly by?: string | undefined } | undefined;
  /** True if an edit has taken the result off the current branch. */
  readonly isAbandoned: boolean;
}

/** What a conversation has done and spent on all its branches. An edit undoes neither. */
export interface Activity {
  /** The oldest first. */
  readonly runs: ToolRun[];
  readonly costUsd: number;
  readonly unpriced: boolean;
}

/** These tools of Plexus act only on the conversation's own skills and jobs. */
// oxfmt-ignore
const BUILT_IN = new Set(["load_skill", "read_skill_file", "current_time", "list_jobs", "cancel_job", "wait_for_jobs", "message_job"]);

/** Reads the activity after a position, or since the last deletion. */
export async function readActivity(log: StoredLog, after = 0, upTo = Infinity): Promise<Activity> {
  const abandoned = new Abandoned();
  const runs: ToolRun[] = [];
  /** The results whose answers come earlier in the log, by the id of the question. */
  const asked = new Map<string, ToolRun>();
  let [costUsd, unpriced] = [0, false];
  for await (const entry of entriesBackwards(log, after, upTo)) {
    const { event, position, at } = entry;
    if (event.type === "deleted") break;
    const place = { position, at, isAbandoned: abandoned.skips(entry) };
    if (event.type === "turn-end") {
      costUsd += event.costUsd;
      unpriced ||= event.unpriced === true;
    } else if (event.type === "tool-result" && isOwnWork(event)) {
      const { name, input } = event.call;
      const { output, failed } = forModel({ name, output: event.output, failed: !!event.failed });
      const run = { ...place, name, input, output, failed };
      if (event.question !== undefined) asked.set(event.question, run);
      else if (!failed) runs.push(run);
    } else if (event.type === "answer" && asked.has(event.id) && isApproval(event)) {
      runs.push({ ...asked.get(event.id)!, approval: { by: event.by } });
    } else if (event.type === "job" && event.change?.result) {
      const { id, kind, name, input, status, finishedAnyway } = event.job;
      if ((kind === "tool" || kind === "capability") && (status === "completed" || finishedAnyway))
        runs.push({
          ...place,
          name,
          input,
          output: event.change.result.text,
          failed: false,
          job: id,
        });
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
