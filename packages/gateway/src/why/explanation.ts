import type { RequestStep } from "@plexus/mesh";

/** One recorded fact in an explanation. */
export interface Fact {
  /** The fact in plain words. */
  readonly text: string;
  /** When it happened, in milliseconds since the epoch. */
  readonly at?: number | undefined;
  readonly tone?: "good" | "bad" | "warn" | undefined;
  /** The data behind the fact. */
  readonly value?: unknown;
  /** The id of a related task, which can be explained in turn. */
  readonly why?: string | undefined;
}

/** The section titles of a `plexus why` explanation, in the order in which the sections are shown. */
export const TITLES = {
  reasons: "Why it was proposed",
  models: "What models answered",
  votes: "How the vote went",
  approvals: "What people decided",
  outcome: "What came of it",
  causes: "What started it",
  inputs: "What it was given",
  steps: "What was done",
} as const;

export type Part = keyof typeof TITLES;

/** The explanation of what led to a task or a run. */
export interface Explanation {
  readonly id: string;
  /** A one-line description of the task or run. */
  readonly subject: string;
  readonly state: string;
  readonly task?: string | undefined;
  readonly graph?: string | undefined;
  readonly thread?: string | undefined;
  /** The id of the trace, if the trace is still stored. */
  readonly trace?: string | undefined;
  /** The tree that the task or event is part of. */
  readonly request?: ExplainedRequest | undefined;
  /** The sections that have at least one fact. */
  readonly parts: readonly { part: Part; title: string; facts: readonly Fact[] }[];
  /** Notes on data that was not recorded or cannot be read, each with advice. */
  readonly missing: readonly string[];
}

/** The model calls of some tasks, over all their attempts. */
export interface Spending {
  readonly modelCalls: number;
  readonly costUsd: number;
  /** True if `costUsd` leaves out a model whose price is unknown. */
  readonly unpriced: boolean;
}

/** An event, task, command or call in the tree of a request. */
export interface ExplainedStep
  extends Spending, Pick<RequestStep, "kind" | "id" | "name" | "at" | "input" | "group"> {
  readonly depth: number;
  /** True for the step that is being explained. */
  readonly isAsked: boolean;
  readonly state: string | undefined;
  readonly eventId: string | undefined;
  /** True if the input is the event above it. */
  readonly repeatsInput: boolean;
  readonly notes: readonly string[];
  /** The effects, tool calls, approvals and failed attempts, in order. */
  readonly facts: readonly Fact[];
}

/** One event and all that it has caused. */
export interface ExplainedRequest extends Spending {
  readonly tasks: number;
  readonly events: number;
  readonly ms: number;
  /** True if the request may have cost more: it has not ended, or some of its records are missing. */
  readonly isPartial: boolean;
  /** Depth first. A folded tree has only the steps around the one that is being explained. */
  readonly steps: readonly ExplainedStep[];
  /** All tasks by capability, if the tree is too large to show. */
  readonly folded: readonly (Spending & {
    name: string;
    states: string;
    example: string | undefined;
  })[];
}
