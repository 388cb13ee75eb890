import type {
  Attachment,
  ConversationCall,
  ConversationEntry,
  Job,
  JobEntry,
  JobWork,
  PromptMessage,
  RemoteWork,
  ToolResultEntry,
} from "@plexus/core";
import type { Recorded } from "@plexus/workflow";
import { systemNote } from "./transcript.ts";
import { markedNote } from "./notes.ts";

/* The jobs of a conversation, as the fold of its entries. docs/internals/conversation.md explains the design. */

type Change = NonNullable<JobEntry["change"]>;

/** When the model gets a result. `wakes`: in a new turn. `due`: likewise, without waiting for other jobs. `quiet`: in the next turn. */
export type Delivery = NonNullable<Change["unread"]>;

/** A job in a conversation's state. Only jobs that this conversation started have `work`; their descendants are copies for display. */
export interface JobRecord {
  job: Job;
  show?: readonly string[] | undefined;
  work?: JobWork;
  /** The position of the entry that has started the job. */
  readonly position: number;
  /** The job's result, truncated once the model has read it. The log entry at `resultAt` keeps the full result. */
  result?: NonNullable<Change["result"]>;
  resultAt?: readonly [after: number, upTo: number];
  /** Set until the model has read the result: how the result is to be delivered. */
  unread?: Delivery;
  /** The position of the entry that has given the result to the model. */
  readAt?: number;
  /** Set for a due reminder until its turn ends. `deliveredAt` is the position of the entry that says so. */
  undelivered?: true;
  deliveredAt?: number;
  /** The id of the last turn with which the reminder has failed. */
  failedIn?: string;
  messages?: NonNullable<Change["message"]>[];
  /** Set in a fork, for a job that was still open and has stayed with the source. Its `result` only tells the model so. */
  inSource?: true;
  task?: string;
  taskAgent?: string;
  /** The instances whose version of the assistant cannot execute the job. */
  declinedBy?: string[];
  executions?: number;
  /** The number of questions and outcomes that have been copied from the job's conversation. */
  relayed?: number;
  /** The job's approval requests that were copied into this conversation and have no outcome yet. */
  asking?: { readonly id: string; readonly call: ConversationCall }[];
}

/** A seed and counters from which the ids of all job conversations of one parent can be derived, without storing a list of ids. */
export interface JobConversations {
  readonly seed: string;
  /** For each assistant, the highest sequence number in the ids of its job conversations. Lower numbers may have been skipped. */
  readonly counts: readonly (readonly [assistant: string, count: number])[];
  /** After a deletion: the tasks and conversations that may still be working. */
  readonly unfinished?: readonly RemoteWork[];
}

export interface JobsState {
  readonly records: Map<string, JobRecord>;
  /** The number of jobs that the conversation has started. */
  count: number;
  conversations?: JobConversations;
  /** The number of log positions that `job` entries occupy. An edit subtracts them, so that job progress does not make it retry. */
  positions: number;
  /** True if a finished job has an unread result that should start a turn now. */
  due?: boolean;
  /** True while any job is unfinished. Retention then does not delete the conversation. */
  open?: boolean;
  /** Set if this conversation runs a job that was canceled. The conversation makes no further model calls. */
  closed?: true;
  /** When the owner has last looked for work that no host will end, in ms since the epoch. */
  reviewedAt?: number;
}

/** The value of the hidden log entry (a `note` marked `jobs`) that updates a conversation's job bookkeeping. */
export interface JobsNote {
  /** The results of the jobs listed in `read`, as text that is added to the model's history before the next message. */
  readonly text?: string;
  readonly read?: readonly string[];
  /** The jobs whose calls an edit has abandoned. */
  readonly abandoned?: readonly string[];
  /** A job that a fork leaves with its source. */
  readonly inSource?: { readonly job: Job; readonly work: JobWork };
  /** Notes of 0.4.0 have this in place of `abandoned`: the position of the edit's cut. Jobs that were started after it are abandoned. */
  readonly rewound?: number;
  /** The number of jobs that the original conversation had started, so that a fork continues the numbering. */
  readonly count?: number;
  readonly closed?: true;
  readonly reviewedAt?: number;
}

interface State {
  jobs?: JobsState;
  deletedJobs?: JobConversations;
  readonly messages: PromptMessage[];
}

/** Maximum number of finished jobs kept in the conversation's state. Older jobs remain only in the log. */
const MAX_ENDED = 1_000;
/** Characters of a result that stay in the state after the model has read it. */
const KEPT_RESULT = 200;
const IN_SOURCE =
  "This job belongs to the conversation from which this one was copied. Its result will not come here.";

export const hasEnded = ({ endedAt }: Job): boolean => endedAt !== undefined;

/** A job as readers see it. A due reminder is stored as completed, and shown as running until it is delivered. */
export function shownJob({ job, undelivered }: Pick<JobRecord, "job" | "undelivered">): Job {
  const { endedAt, ...open } = job;
  return undelivered ? { ...open, status: "running", startedAt: endedAt! } : job;
}

/** The key shared by the jobs that one turn started with the same tool. Their results are delivered to the model together. */
const groupOf = ({ job, work }: JobRecord): string =>
  job.kind === "reminder" ? job.id : `${work?.turn} ${job.name}`;

/** The jobs that the conversation itself has started, the oldest first. */
export function ownJobs({ jobs }: Pick<State, "jobs">): JobRecord[] {
  return jobs ? [...jobs.records.values()].filter(({ work }) => work !== undefined) : [];
}

/** The unread results that should start a turn now. */
export function dueJobs(state: Pick<State, "jobs">): JobRecord[] {
  const own = ownJobs(state);
  const working = own.filter(({ job }) => !hasEnded(job) && job.status !== "waiting");
  const groups = new Set(working.map(groupOf));
  return own.filter(
    (one) => one.unread === "due" || (one.unread === "wakes" && !groups.has(groupOf(one))),
  );
}

/** The id of the conversation that an assistant has for its job of this number. */
export const jobConversation = (seed: string, number: number): string => `job:${seed}:${number}`;

export const JOBS = markedNote<JobsNote>("jobs");
export const jobsNote = (value: JobsNote): ConversationEntry => JOBS.of(value);

/** Applies the part of an entry that concerns jobs. */
export function applyJobs(state: State, recorded: Recorded<ConversationEntry>, before: number) {
  const { event: entry, position } = recorded;
  if (entry.type === "job") {
    applyChange(jobsOf(state), entry, [before, position]);
  } else if (entry.type === "note" && entry.mark === "jobs") {
    applyNote(state, JOBS.in(entry)!, position);
  } else if (entry.type === "deleted") {
    if (entry.jobConversations) state.deletedJobs = entry.jobConversations;
    return;
  } else if (state.jobs && entry.type === "report" && entry.relays) {
    const record = state.jobs.records.get(entry.relays.job);
    if (record === undefined) return;
    const settled = new Set(entry.settled.map(({ answer }) => answer.id));
    const asked = entry.asked.map(({ id, call }) => ({ id, call }));
    record.asking = [...(record.asking ?? []), ...asked].filter(({ id }) => !settled.has(id));
    record.relayed = entry.relays.count;
  } else if (state.jobs && (entry.type === "report" || entry.type === "tool-result")) {
    if (entry.jobs === undefined) return;
    markRead(state.jobs, entry.jobs, position);
  } else return;
  state.jobs!.due = dueJobs(state).length > 0;
  state.jobs!.open = ownJobs(state).some(({ job }) => !hasEnded(job));
}

function jobsOf(state: State): JobsState {
  return (state.jobs ??= { records: new Map(), count: 0, positions: 0 });
}

function applyChange(
  jobs: JobsState,
  { job, change = {}, show }: JobEntry & Pick<ConversationEntry, "show">,
  [before, position]: readonly [number, number],
): void {
  const { work, result, unread, message, task, begun } = change;
  const record = jobs.records.get(job.id) ?? { job, position };
  jobs.records.set(job.id, Object.assign(record, { job, show }));
  jobs.positions += position - before;
  if (work) {
    record.work = work;
    jobs.count++;
  }
  if (begun && job.conversation) countConversation(jobs, job, record.work!.key);
  if (unread) record.unread = unread;
  if (change.undelivered) record.undelivered = true;
  else if (record.undelivered) {
    delete record.undelivered;
    record.deliveredAt = position;
  }
  if (change.failedIn) record.failedIn = change.failedIn;
  if (message) (record.messages ??= []).push(message);
  if (task) record.task = task;
  if (change.taskAgent) record.taskAgent = change.taskAgent;
  if (change.declinedBy) (record.declinedBy ??= []).push(change.declinedBy);
  if (begun) record.executions = (record.executions ?? 0) + 1;
  if (result && record.work) {
    const { input: _, caller: __, ...rest } = record.work;
    Object.assign(record, { result, resultAt: [before, position], work: rest });
    delete record.messages;
  }
  if (hasEnded(job) && jobs.records.size > MAX_ENDED) dropOldest(jobs);
}

function countConversation(jobs: JobsState, { assistant, conversation }: Job, key: string): void {
  const { seed = key, counts = [] } = jobs.conversations ?? {};
  const next = new Map(counts);
  const number = Number(conversation!.slice(conversation!.lastIndexOf(":") + 1));
  next.set(assistant!, Math.max(next.get(assistant!) ?? 0, number));
  jobs.conversations = { seed, counts: [...next] };
}

function dropOldest({ records }: JobsState): void {
  const done = [...records.values()].filter(({ job, unread }) => hasEnded(job) && !unread);
  for (const { job } of done.slice(0, -MAX_ENDED)) records.delete(job.id);
}

function markRead({ records }: JobsState, ids: readonly string[], position: number): void {
  for (const record of ids.flatMap((id) => records.get(id) ?? [])) {
    if (!record.unread) continue;
    const { key, turn, deadlineMs } = record.work!;
    const text = record.result!.text.slice(0, KEPT_RESULT).toWellFormed();
    Object.assign(record, { readAt: position, result: { text }, work: { key, turn, deadlineMs } });
    delete record.unread;
  }
}

function applyNote(state: State, note: JobsNote, position: number): void {
  const jobs = jobsOf(state);
  const { text, read = [], abandoned = [], inSource, rewound = Infinity, count, closed } = note;
  const records = read.flatMap((id) => jobs.records.get(id) ?? []);
  if (text) state.messages.push(systemNote(text, filesOf(records)));
  markRead(jobs, read, position);
  if (count !== undefined) jobs.count = count;
  if (closed) jobs.closed = true;
  if (note.reviewedAt) jobs.reviewedAt = note.reviewedAt;
  if (inSource) {
    const job = { ...inSource.job, status: "canceled", endedAt: inSource.job.askedAt } as const;
    const change = { work: inSource.work, result: { text: IN_SOURCE }, unread: "quiet" } as const;
    applyChange(jobs, { type: "job", job, change }, [position, position]);
    jobs.records.get(job.id)!.inSource = true;
  }
  for (const record of ownJobs(state)) {
    if (record.position > rewound || abandoned.includes(record.job.id)) {
      // The model of the new branch must not learn of this job. Its record stays for the host that has to clean up.
      delete record.unread;
      delete record.readAt;
      delete record.resultAt;
      delete record.result;
    } else if ((record.readAt ?? 0) > rewound) record.unread = "quiet";
  }
}

/** True for a job that an edit has abandoned. */
export const isAbandoned = ({ job, work, result }: JobRecord): boolean =>
  work !== undefined && hasEnded(job) && result === undefined;

/** Whether lists of the conversation's jobs leave a job out. */
export const isUnlisted = (record: JobRecord): boolean => record.inSource ?? isAbandoned(record);

/** The files in the results of jobs. */
export const filesOf = (records: readonly JobRecord[]): Attachment[] =>
  records.flatMap(({ result }) => result?.attachments ?? []);

/** The id of the job that a call's result names, as the result of each call that starts a job does. */
export function jobInReceipt({ output }: ToolResultEntry): string | undefined {
  const { job } = Object(output) as { job?: unknown };
  return typeof job === "string" ? job : undefined;
}

/** Whether a job is the job `root` or one of its descendants. */
export function isWithin({ id }: Job, root: string): boolean {
  return id === root || id.startsWith(`${root}.`);
}

/** The task or the conversation of a job that has not completed, if it has one. */
export function remoteWorkOf({ job, work, task, taskAgent }: JobRecord): RemoteWork[] {
  const { status, assistant, conversation } = job;
  if (status === "completed" || work === undefined) return [];
  if (task) return [{ key: work.key, task, ...(taskAgent && { taskAgent }) }];
  return conversation ? [{ key: work.key, assistant, conversation }] : [];
}

/** The addresses that a `deleted` entry keeps, so that any host can end the work of the conversation's jobs. */
export function leftByJobs(state: Pick<State, "jobs">): JobConversations | undefined {
  const unfinished = ownJobs(state).flatMap(remoteWorkOf);
  const conversations = state.jobs?.conversations;
  return unfinished.length === 0
    ? conversations
    : { seed: "", counts: [], ...conversations, unfinished };
}
