import type { ThreadQuestion } from "@plexus/workflow/questions";
import type { EventTrail } from "./event-trail.ts";
import type { Question } from "./question.ts";

/** The value of a question that `mesh.forget` has erased. */
export const FORGOTTEN = "(forgotten)";

/** Stored work that has asked a question with `ask`. The question closes with its last dependent. */
export interface Dependent {
  /** The same in every execution of the work. For a task, it is the task's id. */
  readonly work: string;
  /** Set only for a task. */
  readonly agent?: string | undefined;
  /** Set only for a task: the attempt that has asked. */
  readonly attempt?: number | undefined;
  /** Set only for a node: the fingerprint of the name of its run. */
  readonly run?: string | undefined;
  /** Differs for each `ask`, so that the end of a dead letter cannot close its retry's question. */
  readonly nonce: string;
}

/** The inbox's own record of a question. A workflow's question and answer are stored in its thread, and are not copied here. */
export interface Note {
  readonly id: string;
  /** When the inbox's record of the question last changed, in milliseconds since the epoch. */
  readonly at: number;
  /** The question itself. Present only for a program's question. */
  readonly asked?: Pick<Question, "from" | "value" | "schema" | "askedAt" | "task" | "trace">;
  /** For a changed question: the id of the first version under its key. */
  readonly first?: string | undefined;
  /** The listener's event that has led to a program's question. */
  readonly cascade?: EventTrail | undefined;
  /** The escaped id of the person whom a program's question is about. */
  readonly about?: string | undefined;
  /** The tenant of a program's question, or of a closed question whose thread names none. `"default"` means no tenant. */
  readonly tenant?: string | undefined;
  /** A stored message of the question's thread. The thread's name is not kept, because it may name a person. */
  readonly record?: readonly [entity: string, sequence: number] | undefined;
  readonly to?: readonly string[];
  readonly delegatedBy?: string;
  readonly claim?: Question["claim"];
  readonly reminders?: number;
  /** The interval between reminders that the asking program has stated. */
  readonly remindMs?: number | undefined;
  readonly expiry?: { readonly at: number; readonly otherwise?: unknown } | undefined;
  readonly problem?: string | undefined;
  /** The work that needs the answer. Absent if the question outlives whatever has asked it. */
  readonly dependents?: readonly Dependent[] | undefined;
  /** The stored work that has waited for the answer and has not ended. The record is kept for it. */
  readonly readers?: readonly string[] | undefined;
  /** Why the question has closed with its last dependent. Asking it again reopens it. */
  readonly abandoned?: string | undefined;
  readonly closed?: ThreadQuestion["closed"];
}
