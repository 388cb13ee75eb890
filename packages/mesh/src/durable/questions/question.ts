import type { Duration } from "@plexus/core";
import type { z } from "zod";

/** A question or approval that is waiting, or has waited, for a person. Plain JSON; times are milliseconds since the epoch. */
export interface Question {
  readonly id: string;
  /** The source of the question. `tool` is a tool call that awaits approval, in a workflow, a conversation or a program. */
  readonly kind: "workflow" | "tool" | "program";
  /** The name of the graph, assistant or program that asks. Rules are matched against this name. */
  readonly from: string;
  /** The tenant for which the question is asked. A gateway shows the question only to this tenant's callers. */
  readonly tenant?: string;
  /** The question as one human-readable sentence. */
  readonly text: string;
  /** The question's original value, as it was asked. */
  readonly value: unknown;
  /** The JSON Schema of the answer. `{}` accepts any answer. */
  readonly schema: unknown;
  /** `withdrawn` means that the run, task, conversation or program no longer needs the answer. */
  readonly state: "open" | "answered" | "expired" | "withdrawn";
  readonly askedAt: number;
  /** The people who should answer. An empty list means anyone. */
  readonly to: readonly string[];
  readonly delegatedBy?: string;
  readonly claim?: { readonly by: string; readonly until: number };
  /** The number of reminders so far, from people and from rules. */
  readonly reminders: number;
  readonly expiresAt?: number;
  /** The reason why the last answer was refused, or why the question has closed with its work. */
  readonly problem?: string;
  /** The reason why the matching rule cannot expire this question. */
  readonly ruleProblem?: string;
  readonly answer?: unknown;
  readonly by?: string;
  /** The program that submitted the answer on the person's behalf. */
  readonly via?: string;
  readonly closedAt?: number;
  readonly graph?: string;
  readonly thread?: string;
  readonly run?: string;
  readonly node?: string;
  readonly interrupt?: string;
  /** The assistant that asks, for a conversation's question. Such a question has no `graph` and no `thread`. */
  readonly assistant?: string;
  readonly conversation?: string;
  /** The user who owns the conversation. */
  readonly user?: string;
  /** The id of the task or call that is waiting for the answer. */
  readonly task?: string;
  readonly trace?: string;
  /**
   * Present on an open question that a listener's event has led to: the events of the same key that
   * were stored after that one. `list` and `get` look them up each time.
   */
  readonly laterEvents?: {
    readonly topic?: string;
    /** The number of events that were found. Absent if it is not known whether there are any. */
    readonly count?: number;
    /**
     * The last ten, oldest first. Absent if the reader may not read the topic. An event has no
     * `value` if it is larger than 32 kB or cannot be decoded.
     */
    readonly events?: readonly {
      readonly id: string;
      readonly sequence: number;
      readonly storedAt: number;
      readonly value?: unknown;
    }[];
    /** The reason why there may be more events than `count` says. */
    readonly problem?: string;
  };
}

/** Options for a question that a program asks. */
export interface AskOptions<Answer = unknown> {
  /** The schema that the answer must match. Default: any answer. */
  readonly schema?: z.ZodType<Answer> | undefined;
  /**
   * An idempotency key: the same key is the same question in any process, so a restarted program finds its answer. Keys are per tenant.
   * Other words under a known key fail with `CONFLICT`, unless a deploy has changed the words, the
   * `schema` or `to` of stored work's own question: that is asked again.
   */
  readonly key?: string | undefined;
  readonly to?: string | readonly string[] | undefined;
  /** The name of the asking program. Default: the name of this process. */
  readonly from?: string | undefined;
  /** The question's tenant, or `"default"` for none. Default: the tenant of the task, call or run that asks. */
  readonly tenant?: string | undefined;
  /**
   * The id of the person whom the question is about, for `mesh.forget` to erase question and answer. Default: the asking task's `about`.
   */
  readonly about?: string | undefined;
  /** The interval between reminders, at least 1 s. Default: that of the matching rule, or else none. */
  readonly remind?: Duration | undefined;
  /** How long the question stays open. Default: the time in the matching rule, or else forever. */
  readonly expires?: Duration | undefined;
  /** The answer to use when the question expires. */
  readonly otherwise?: unknown;
  /** Aborts the wait. Also withdraws the question if it has no `key`. */
  readonly signal?: AbortSignal | undefined;
  /** @internal Called with the question's id if it has no answer yet. */
  readonly onWait?: (id: string) => void;
}

/** The answer that an asking program receives. */
export interface QuestionAnswer<Answer = unknown> {
  readonly id: string;
  readonly answer: Answer;
  /** The person who answered. Undefined if the question expired, or if the answering caller named no person. */
  readonly by: string | undefined;
  readonly at: number;
  readonly expired: boolean;
}

/** Options for answering, claiming or delegating a question. */
export interface AnswerOptions {
  /** The name of the person who acts. Default: this process. */
  readonly by?: string | undefined;
  /** The program that acts on that person's behalf. */
  readonly via?: string | undefined;
  /** Acts even if another person has claimed the question, or if the question is addressed to other people. */
  readonly force?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface QuestionFilter {
  /** Default `open`. */
  readonly state?: "open" | "closed" | "all" | undefined;
  readonly from?: string | readonly string[] | undefined;
  /** The tenants to include, with `"default"` for questions without a tenant. Default: all tenants. */
  readonly tenant?: string | readonly string[] | undefined;
  readonly graph?: string | undefined;
  /** The thread of a workflow, or of a conversation with the assistant that `from` names. */
  readonly thread?: string | undefined;
  readonly task?: string | undefined;
  /** Lists only the questions that this person may answer. */
  readonly for?: string | undefined;
  /** The most questions to return. Default 100. */
  readonly limit?: number | undefined;
  /** The `next` value of the previous page. */
  readonly cursor?: string | undefined;
  /** If there are very many runs, lets a connection's first list read only the newest. The result then has `reading` set. */
  readonly preview?: boolean | undefined;
  /** @internal True to leave out `laterEvents`, for a list that no person reads. */
  readonly brief?: boolean | undefined;
  /** @internal The shards that the header of `task` names. Only these and the late ones are read. */
  readonly shards?: readonly string[] | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface QuestionList {
  /** The questions, with the most recently asked or closed first. */
  readonly questions: Question[];
  readonly next?: string;
  /** Set if the list is a preview that may lack older questions. List again for the full result. */
  readonly reading?: true;
  /** Messages that say which questions this process could not read, and why. */
  readonly unread?: string[];
  /** Set if this process may read no questions at all. */
  readonly denied?: true;
}

/** A rule for reminders and expiry of open questions. Times count from when each question was asked. */
export interface QuestionRule {
  /** The name of a graph, assistant or program, or `"*"` for all that have no rule of their own. */
  readonly from: string;
  /** The interval between reminders. */
  readonly remind?: Duration | undefined;
  readonly expires?: Duration | undefined;
  /** The answer on expiry. Without it, a run is canceled, an assistant's tool call is refused, and a program gets `TIMEOUT`. */
  readonly otherwise?: unknown;
}
