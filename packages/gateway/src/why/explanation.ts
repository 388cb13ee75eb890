/** One thing that is on record. */
export interface Fact {
  /** In plain words. */
  readonly text: string;
  /** Milliseconds since the epoch. */
  readonly at?: number | undefined;
  readonly tone?: "good" | "bad" | "warn" | undefined;
  /** The data behind it. */
  readonly value?: unknown;
  /** An id that can be explained in turn. */
  readonly why?: string | undefined;
}

/** The parts of an explanation in the order in which they are shown. */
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

/** What has led to a task or a run. */
export interface Explanation {
  readonly id: string;
  /** What it is, in one line. */
  readonly subject: string;
  readonly state: string;
  readonly task?: string | undefined;
  readonly graph?: string | undefined;
  readonly thread?: string | undefined;
  /** The id of its trace, if that is kept. */
  readonly trace?: string | undefined;
  /** Those of which something is on record. */
  readonly parts: readonly { part: Part; title: string; facts: readonly Fact[] }[];
  /** What was not recorded, or cannot be read, and what to do about it. */
  readonly missing: readonly string[];
}
