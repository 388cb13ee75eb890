import type { LedgerState } from "../../runtime/sends/task-ledger.ts";
import type { RecordedEffect } from "../tasks/search/task-causes.ts";
import type { FailedAttempt } from "../tasks/message.ts";

/** The task or event from which a request is explored. */
export type RequestStart =
  | { readonly task: string; readonly agent: string }
  | { readonly topic: string; readonly sequence: number };

/** A node in the tree of one event and all that it has caused. */
export interface RequestStep {
  readonly kind: "event" | "task" | "command" | "call" | "subscription" | "models";
  /** An event's subject, or `agent.capability`. */
  name: string;
  /** A task's id, or `topic#sequence`. */
  readonly id?: string | undefined;
  /** The id that an event's publisher knows. */
  eventId?: string;
  /** The id of an event's cascade. */
  cascade?: string;
  /** The sender or process that has published an event. */
  from?: string | undefined;
  /** The state of a task, or why a step has no record. */
  state?: string;
  reason?: string | undefined;
  /** When an event was stored or a task has ended, in ms since the epoch. */
  at?: number | undefined;
  input?: unknown;
  attempt?: number;
  /** The ids of the events that a group has handled. */
  group?: readonly string[] | undefined;
  /** True for an event or an open task that no stop reaches, because a large group has sent it. */
  isBeyondStops?: boolean;
  ledger?: LedgerState | undefined;
  /** Finds the shards of the inbox that have all questions of a task, if they are known. */
  shards?: () => Promise<readonly string[] | undefined>;
  /** Reads a task's effects and errors, and completes the inputs of the task and its children. */
  details?: () => Promise<{ effects: RecordedEffect[]; history: FailedAttempt[] }>;
  parent?: RequestStep;
  readonly children: RequestStep[];
}
