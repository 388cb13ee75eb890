import type { Attachment, Job, JobWork, TurnCost } from "@plexus/core";
import { z } from "zod";
import { INPUTS, shaped, type Immutable } from "./command-inputs.ts";
import type { JobRecord } from "../jobs.ts";

/** A background job's final status and result, as reported by the host that ran the job. */
export interface JobOutcome {
  readonly status: "completed" | "failed" | "canceled";
  readonly text: string;
  readonly attachments?: readonly Attachment[] | undefined;
  readonly fault?: Job["fault"];
}

/** An update of a running job's progress, cost or child jobs, which clients of the parent conversation see. */
export interface JobUpdate {
  readonly progress?: unknown;
  readonly cost?: TurnCost | undefined;
  /** The child jobs that have changed, with the ids that they have in this job's own conversation. */
  readonly below?: readonly Job[] | undefined;
  readonly task?: string | undefined;
  readonly taskAgent?: string | undefined;
  readonly declinedBy?: string | undefined;
}

/** A job that a turn wants to start, unless `max` jobs are open. */
export interface NewJob extends Pick<Job, "kind" | "name" | "assistant" | "dueAt"> {
  readonly work: JobWork;
  readonly max: number;
}

const key = z.string();
const update = {
  key,
  progress: z.unknown().optional(),
  cost: INPUTS.report.shape.cost.optional(),
  below: z.array(shaped<Job>(z.object({ id: z.string().startsWith("job-") }))).optional(),
  task: z.string().optional(),
  taskAgent: z.string().optional(),
  declinedBy: z.string().optional(),
};
const { asked, settled } = INPUTS.report.shape;

/** The input schemas of the commands about jobs. */
export const JOB_INPUTS = {
  openJobs: z.array(
    z.object({
      kind: z.enum(["tool", "capability", "assistant", "reminder"]),
      name: z.string(),
      assistant: z.string().optional(),
      dueAt: z.number().optional(),
      work: shaped<JobWork>(z.object({ key, turn: z.string(), deadlineMs: z.number() })),
      max: z.number(),
    }),
  ),
  fetchJob: z.object({
    key,
    begins: z.boolean().optional(),
    /** The partitions of each assistant that the host owns. */
    partitions: z.array(z.tuple([z.string(), z.array(z.int())])).optional(),
  }),
  updateJob: z.object(update),
  relayJob: z.object({ key, count: z.int(), asked, settled }),
  endJob: z.object({
    ...update,
    status: z.enum(["completed", "failed", "canceled"]),
    text: z.string(),
    attachments: INPUTS.send.shape.attachments,
    fault: z.object({ userText: z.string(), diagnostic: z.string() }).partial().optional(),
    sent: z.int().optional(),
  }),
  wakeJob: z.object({ key }),
  messageJob: z.object({ job: z.string(), text: z.string() }),
  cancelJob: z.object({ job: z.string(), byModel: z.boolean().optional() }),
  closeJob: z.null(),
  readJobs: z.object({
    jobs: z.array(z.string()).optional(),
    /** When to return results: once `all` jobs have ended, once `any` has, or `now`. Until then the command returns null. */
    until: z.enum(["all", "any", "now"]),
    /** If true, the model keeps waiting for the jobs even when another input is queued. */
    patient: z.boolean().optional(),
  }),
  listJobs: z.null(),
};

type InputOf<K extends keyof typeof JOB_INPUTS> = Immutable<z.output<(typeof JOB_INPUTS)[K]>>;

/** The commands about jobs. Models and users name a job by its id, and hosts by the key of the call that has started it. */
export interface JobCommands {
  /** Sent by a turn to start jobs. Returns each job's id, or the reason why the job was not started. */
  openJobs(input: readonly NewJob[]): ({ readonly id: string } | { readonly refusal: string })[];
  /** Sent by a job's host to read the job. `begins` marks a queued job as running. Returns null if the job is unknown. */
  fetchJob(input: InputOf<"fetchJob">): JobRecord | null;
  updateJob(input: JobUpdate & { readonly key: string }): null;
  /** Copies a job's approval request, or its outcome, into the parent conversation. `count` is a sequence number for deduplication. */
  relayJob(input: InputOf<"relayJob">): null;
  /**
   * Stores a job's outcome, unless the job has more follow-up messages than the `sent` that it has answered. `wakeInMs` in the reply is the
   * time for which the result waits for sibling jobs before it starts a turn.
   */
  endJob(input: JobOutcome & JobUpdate & { readonly key: string; readonly sent?: number }): {
    readonly ended: boolean;
    readonly wakeInMs?: number;
  };
  /** Sent by a timer when a reminder is due, or when a job's result has waited long enough for its sibling jobs. */
  wakeJob(input: InputOf<"wakeJob">): null;
  messageJob(input: InputOf<"messageJob">): null;
  /** Cancels a job. Returns false if the job has already ended. */
  cancelJob(input: InputOf<"cancelJob">): boolean;
  /** Sent to a canceled job's own conversation. Permanently stops that conversation's turn, jobs and questions. */
  closeJob(input: null): null;
  /** Reads jobs for a model that waits for results. `jobs` defaults to all unfinished or unread jobs, except reminders. */
  readJobs(input: InputOf<"readJobs">): JobReading | null;
  listJobs(input: null): readonly Job[];
}

/** The job results that a model gets when its wait for background jobs ends. */
export interface JobReading {
  readonly text: string;
  /** The jobs whose results the model reads here for the first time, and their cost. */
  readonly read: readonly string[];
  readonly cost: TurnCost;
  /** True if `text` includes a failed job's error message. */
  readonly hasError: boolean;
  readonly open: readonly Pick<Job, "id" | "status">[];
  /** True if the wait for jobs ended early because another input, such as a user's message, is queued. */
  readonly interrupted: boolean;
}
