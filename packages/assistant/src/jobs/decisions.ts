import { MeshError, quote, type Job, type ThreadCall } from "@plexus/core";
import { withdrawn } from "../branches/cut.ts";
import { change, endJob, relay, stopJobs } from "../host/job-endings.ts";
import type { OwnedLog } from "../host/owned-log.ts";
import type { CommandInput, CommandOutput } from "../log/protocol/commands.ts";
import type { JobOutcome, JobUpdate, NewJob } from "../log/protocol/job-commands.ts";
import { effectOf, excerptOf } from "../log/job-words.ts";
import { dueJobs, hasEnded, isAbandoned, jobsNote, ownJobs, type JobRecord } from "../log/jobs.ts";
import type { ConversationState } from "../log/state.ts";
import { nextConversation } from "./placement.ts";

/* How the owner of a conversation decides about the commands for jobs. A repeated command adds no entry. */

/**
 * Bounds in ms on how long a job's result waits for sibling jobs (same tool, same turn), so that one turn reports them together. The wait
 * equals the job's own run time, so the pauses between turns double.
 */
const GATHER_MS = { least: 5_000, most: 600_000 };
const MAX_MESSAGES = 100;
const CANCELED_TEXT = "The job was called off.";
const FINISHED_TEXT = "The job was stopped, but its call has returned a result all the same.";

export function byKey(state: ConversationState, key: string): JobRecord | undefined {
  return ownJobs(state).find(({ work }) => work!.key === key);
}

/** Finds a job at any depth. Throws `INVALID_INPUT`. */
export function jobNamed({ jobs }: ConversationState, id: string): JobRecord {
  const record = jobs?.records.get(id);
  if (record && !isAbandoned(record)) return record;
  throw new MeshError("INVALID_INPUT", `The conversation has no job ${quote(id)}.`);
}

export function open(log: OwnedLog, given: NewJob): CommandOutput<"openJobs">[number] {
  const { work, max, ...named } = given;
  const { turn, jobs } = log.state;
  const known = byKey(log.state, work.key);
  if (known) return { id: known.job.id };
  if (turn?.id !== work.turn || turn.ending === "stopped" || jobs?.closed)
    return { refusal: "The turn was stopped, so the job has not been started." };
  if (ownJobs(log.state).filter(({ job }) => !hasEnded(job)).length >= max) {
    const refusal = `${max} jobs are open, which is the limit, so this one has not been started. Wait for some, or cancel some, and call again.`;
    return { refusal };
  }
  const job: Job = {
    id: `job-${(jobs?.count ?? 0) + 1}`,
    ...named,
    input: excerptOf(work.input),
    status: named.dueAt === undefined ? "queued" : "scheduled",
    askedAt: Date.now(),
  };
  log.add({ type: "job", job, change: { work } });
  return { id: job.id };
}

export function fetch(
  log: OwnedLog,
  { key, begins, partitions }: CommandInput<"fetchJob">,
  { thread }: ThreadCall,
): JobRecord | null {
  const record = byKey(log.state, key);
  if (record === undefined) return null;
  const { progress: _waitingFor, ...job } = record.job;
  if (begins && !hasEnded(job)) {
    const started = !job.startedAt && ({ status: "running", startedAt: Date.now() } as const);
    const { assistant } = job;
    const used = log.state.jobs!.conversations ?? { seed: key, counts: [] };
    const placed = assistant &&
      !job.conversation && {
        conversation: nextConversation(thread, used, assistant, new Map(partitions).get(assistant)),
      };
    log.add({ type: "job", job: { ...job, ...started, ...placed }, change: { begun: true } });
  }
  const { result: _, ...rest } = record;
  return { ...rest, messages: [...(record.messages ?? [])] };
}

export function update(log: OwnedLog, given: JobUpdate & { readonly key: string }): null {
  const record = byKey(log.state, given.key);
  if (record === undefined) return null;
  const { job } = record;
  const { progress, cost, below = [], task, taskAgent, declinedBy } = given;
  const isOpen = !hasEnded(job);
  const under = (id: string) => `${job.id}.${id.slice("job-".length)}`;
  for (const one of isOpen ? below : []) {
    const id = under(one.id);
    put(log, { ...one, id, parent: one.parent ? under(one.parent) : job.id });
  }
  put(log, {
    ...job,
    ...(isOpen && progress !== undefined && { progress }),
    ...(cost && { cost }),
  });
  if (task && record.task !== task) change(log, record, { task, ...(taskAgent && { taskAgent }) });
  if (declinedBy && !record.declinedBy?.includes(declinedBy)) change(log, record, { declinedBy });
  return null;
}

/** Appends a job's status unless it changes nothing. A host that takes a job over resends old updates, which must not reopen the job. */
function put(log: OwnedLog, job: Job): void {
  const known = log.state.jobs!.records.get(job.id)?.job;
  if (known && hasEnded(known) && !hasEnded(job)) return;
  if (JSON.stringify(known) !== JSON.stringify(job)) log.add({ type: "job", job });
}

export function relayed(log: OwnedLog, { key, count, ...news }: CommandInput<"relayJob">): null {
  const record = byKey(log.state, key);
  if (!record || hasEnded(record.job) || count <= (record.relayed ?? 0)) return null;
  relay(log, record, news);
  put(log, { ...record.job, status: record.asking?.length ? "waiting" : "running" });
  return null;
}

export function end(log: OwnedLog, given: CommandInput<"endJob">): CommandOutput<"endJob"> {
  const record = byKey(log.state, given.key);
  if (record === undefined) return { ended: true };
  if (!hasEnded(record.job)) {
    if ((given.sent ?? Infinity) < (record.messages?.length ?? 0)) return { ended: false };
    update(log, given);
    endJob(log, record, given, "wakes");
  } else if (given.status === "completed") keepLateResult(log, record, given);
  if (record.unread !== "wakes" || dueJobs(log.state).includes(record)) return { ended: true };
  const took = record.job.endedAt! - record.job.askedAt;
  return { ended: true, wakeInMs: Math.min(Math.max(took, GATHER_MS.least), GATHER_MS.most) };
}

/** Stores the result of a tool that has finished although its job was given up. The model reads it with the next input. */
function keepLateResult(log: OwnedLog, record: JobRecord, outcome: JobOutcome): void {
  const { job, unread = "quiet" } = record;
  if (job.status === "completed" || job.finishedAnyway || isAbandoned(record)) return;
  const { text, attachments, fault } = outcome;
  const result = {
    text: `${FINISHED_TEXT} Result: ${text}`,
    ...(attachments?.length && { attachments }),
  };
  const marks = fault && { fault: { userText: FINISHED_TEXT } };
  const finished = { ...job, ...marks, error: FINISHED_TEXT, finishedAnyway: true } as const;
  log.add({ type: "job", job: finished, change: { result, unread } });
}

export function wake(log: OwnedLog, { key }: CommandInput<"wakeJob">): null {
  const record = byKey(log.state, key);
  if (record?.job.status === "scheduled") {
    const { note } = record.work!.input as { note: string };
    endJob(log, record, { status: "completed", text: note }, "due");
  } else if (record?.unread === "wakes") change(log, record, { unread: "due" });
  return null;
}

export function message(
  log: OwnedLog,
  given: CommandInput<"messageJob">,
  { id }: ThreadCall,
): null {
  const { job, work, messages = [] } = jobNamed(log.state, given.job);
  if (messages.some((one) => one.id === id)) return null;
  const refusal =
    (!work || !job.assistant
      ? "is not an assistant that you have asked"
      : hasEnded(job) && "has ended. Start a new job, and tell it all that it needs") ||
    (messages.length >= MAX_MESSAGES && `has had ${MAX_MESSAGES} messages, which is the limit`);
  if (refusal) throw new MeshError("INVALID_INPUT", `${job.id} ${refusal}.`);
  const sent = messages.length + 1;
  log.add({ type: "job", job, sent, change: { message: { id, text: given.text } } });
  return null;
}

/** Cancels one of the conversation's own jobs. */
export function cancel(log: OwnedLog, record: JobRecord, byModel = false): boolean {
  if (hasEnded(record.job)) return false;
  // If another assistant awaits this one, the cancellation starts a turn, so that work goes on. A user who cancels expects no answer.
  const unread = !byModel && log.state.caller ? "wakes" : "quiet";
  const text = byModel ? "You have canceled it." : "A person has canceled it.";
  endJob(log, record, { status: "canceled", text: text + effectOf(record.job) }, unread);
  return true;
}

export function close(log: OwnedLog): null {
  const { jobs, turn, waiting, questions } = log.state;
  if (jobs?.closed) return null;
  log.add(jobsNote({ closed: true }));
  const inputs = waiting.filter(({ type }) => type === "message").map(({ id }) => id);
  if (inputs.length > 0) log.add({ type: "withdrawal", inputs });
  if (turn) log.add({ type: "stop", id: `close ${turn.id}` });
  for (const question of questions.filter(({ through }) => !through))
    log.add(withdrawn(question, CANCELED_TEXT));
  stopJobs(log, CANCELED_TEXT, () => true);
  return null;
}

/** Finds a job that the conversation itself has started. Throws `INVALID_INPUT`. */
export function ownJobNamed(state: ConversationState, id: string): JobRecord {
  const record = jobNamed(state, id);
  if (record.work) return record;
  throw new MeshError("INVALID_INPUT", `${id} was started by another job, and reports to that.`);
}
