import { z } from "zod";
import { agent } from "../contracts/agent.ts";
import type { Forgettable } from "../contracts/forgettable.ts";
import type { Protected } from "../contracts/protection.ts";
import type { Attachment } from "../media/attachment.ts";
import type { TurnRequest } from "./request.ts";

/**
 * The state of a job. `scheduled`: a reminder waits for its time. `queued`: the job waits for a slot. `waiting`: a call in the job, or in
 * a job below it, waits for approval. The last three are final.
 */
export type JobStatus =
  | "scheduled"
  | "queued"
  | "running"
  | "waiting"
  | "completed"
  | "failed"
  | "canceled";

/** Work that an assistant has started in the background. Times are milliseconds since the epoch. */
export interface Job {
  /** The job's id, unique in the conversation: `job-2`, and `job-2.1` for the first job that `job-2` has started. */
  readonly id: string;
  /** The id of the job that started this job. Absent if the conversation itself started it. */
  readonly parent?: string;
  readonly kind: "tool" | "capability" | "assistant" | "reminder";
  /** The name of the tool that the model has called. */
  readonly name: string;
  /** The input of the tool call that started the job. A long input is replaced by the beginning of its JSON text. */
  readonly input?: unknown;
  readonly status: JobStatus;
  /** The newest progress of a job that has not ended. */
  readonly progress?: unknown;
  /** The total cost of the model calls of an assistant's job, including its descendant jobs. */
  readonly cost?: {
    readonly inputTokens: number;
    readonly outputTokens: number;
    readonly costUsd: number;
    readonly unpriced?: true;
  };
  /** The reason why the job has failed or was canceled. */
  readonly error?: string;
  /** Set if the job was canceled or given up, but its tool or task has returned a result all the same. */
  readonly finishedAnyway?: true;
  /** @internal Set if the job's tool has thrown or returned an error: the marks by which the customers' view filters that error. */
  readonly fault?: { readonly userText?: string; readonly diagnostic?: string };
  readonly askedAt: number;
  /** For a reminder: when it is due, in ms since the epoch. */
  readonly dueAt?: number;
  readonly startedAt?: number;
  readonly endedAt?: number;
  /** The assistant that does the job. */
  readonly assistant?: string;
  /** The id of the job's conversation with `assistant`, once the job has begun. It has the same user and tenant. */
  readonly conversation?: string;
}

/** @internal The data with which any host can execute a job. */
export interface JobWork {
  /** The idempotency key of the tool call that started the job. */
  readonly key: string;
  readonly turn: string;
  readonly input?: unknown;
  readonly context?: unknown;
  readonly pageContext?: unknown;
  readonly request?: TurnRequest;
  /** Describes the assistant that started the job. It is sent as `caller` with each message to the assistant that does the job. */
  readonly caller?: unknown;
  /** The id of the person whom the conversation is about, if the conversation is forgettable. */
  readonly about?: string;
  readonly deadlineMs: number;
  /** The assistant whose hosts execute the job, and then all assistants that it works for. Version 0.4.0 did not store them. */
  readonly owners?: readonly string[];
  /** The labels by which those assistants can end the job. */
  readonly labels?: readonly string[];
  /** Digests of the tool's schema and of the parsed input, taken when the call passed the approval rule. */
  readonly reading?: { readonly schema: string; readonly value: string };
  /** Set if a person has approved the call. */
  readonly approved?: true;
}

/** A job has started, has made progress or has ended. `job` replaces all that earlier events have said about the job of that id. */
export interface JobEntry {
  readonly type: "job";
  readonly job: Job;
  /** The number of follow-up messages that the model has sent to the job. Present only in the entry that records such a message. */
  readonly sent?: number;
  /** @internal Changes to the job's internal state, for the process that owns the conversation. */
  readonly change?: {
    readonly work?: JobWork;
    readonly result?: { readonly text: string; readonly attachments?: readonly Attachment[] };
    /**
     * When the model gets the result. `wakes`: in a new turn. `due`: likewise, without waiting for other jobs. `quiet`: in the next turn.
     */
    readonly unread?: "wakes" | "due" | "quiet";
    readonly message?: { readonly id: string; readonly text: string };
    /** If the job calls a durable capability: the id of the submitted task. */
    readonly task?: string;
    readonly taskAgent?: string;
    /** The id of an instance that cannot execute the job with its version of the assistant. */
    readonly declinedBy?: string;
    /** A host has begun to execute the job. */
    readonly begun?: true;
    /** The reminder is due, and its turn has not ended. Readers see it as running until the job's next entry. */
    readonly undelivered?: true;
    /** The id of the turn with which a reminder has failed. */
    readonly failedIn?: string;
  };
}

/** @internal The task or the conversation that a job has started outside its own task. */
export interface RemoteWork {
  readonly key: string;
  readonly task?: string | undefined;
  readonly taskAgent?: string | undefined;
  readonly assistant?: string | undefined;
  readonly conversation?: string | undefined;
}

/** The assistant whose jobs or timers an agent executes. Undefined for any other agent. */
export function assistantOfJobs(name: string): string | undefined {
  return /^(?:jobs|timers)-of-(.+)$/.exec(name)?.[1];
}

const input = z.object({ home: z.string(), thread: z.string(), key: z.string() });
// The limits are high because a job must outlast many host failures. The conversation's owner counts a tool's executions itself.
const durable = { retry: { attempts: 10_000, max: "2s" }, deliveries: 10_000 } as const;

/** The name of one of an assistant's {@link jobContracts}. */
export function jobAgent(kind: "jobs" | "timers", assistant: string): string {
  return `${kind}-of-${assistant}`;
}

/**
 * The agents whose tasks execute the jobs of an assistant. A task holds only the address of its job. Timers have an agent of their own,
 * so that they need none of the slots that jobs take.
 */
export function jobContracts(assistant: string, options: Forgettable & Protected = {}) {
  const { forgettable = false, protection } = options;
  const of = (name: "jobs" | "timers", description: string) =>
    agent(jobAgent(name, assistant), {
      description,
      forgettable,
      ...(protection && { protection }),
      capabilities: { run: { input, output: z.null(), durable } },
    });
  return {
    jobs: of("jobs", `Executes the background jobs of assistant ${assistant}`),
    timers: of("timers", `Wakes the conversations of assistant ${assistant}`),
  };
}
