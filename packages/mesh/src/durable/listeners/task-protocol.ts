import type { OpenTask } from "./position.ts";

/** The settings of a listener that its task machine needs. */
export interface TaskRules {
  /** True with `afterDeadLetter: "wait"`. */
  readonly waitsForLetters: boolean;
  /** The id that the task of an event has in an epoch. */
  idOf(epoch: string, sequence: number, storedAt: number): string;
}

/** A host's notification about a task. It may be lost, late or repeated. */
export type News = "succeeded" | "failed" | "set-aside" | "asks" | "continues";

/** Where a message is in the queue: due now, scheduled for later, or set aside until its turn. */
export type Place = "due" | "later" | "aside";

/** A retried dead letter that has not had its key's turn. */
export interface Retry {
  readonly key: number;
  readonly sequence: number;
  readonly task: OpenTask;
  /** The dead letter that the task replaces, if it has a corrected input. */
  readonly parent: string | undefined;
  /** False until a host has set it aside. */
  readonly isAside: boolean;
}

/** A request to read one task at the broker. */
export interface Lookup {
  readonly id: string;
  /** Present if the key may wait for the task's dead letter: the ids that a correction may have. */
  readonly corrections?: readonly string[];
  /** Set if the key waits only for a letter with the reason `DOUBTFUL_EFFECT`. */
  readonly onlyDoubtful?: true;
}

/** The answer to a lookup. Only a lookup with `corrections` finds `dead` or `corrected`. */
export type Finding = {
  readonly id: string;
  /** The sequence of a message that is still queued although the task has a result. */
  readonly leftover?: number | undefined;
} & (
  | { readonly is: "queued" }
  | { readonly is: "retried"; readonly retry: Retry }
  | { readonly is: "dead"; readonly successor: string }
  | { readonly is: "corrected"; readonly by: string; readonly key: number | undefined }
  | { readonly is: "ended" }
);

/** The answer to `list`. */
export interface Listing {
  /** One entry for each message, so a task may have several. */
  readonly queued: readonly (readonly [id: string, place: Place])[];
  readonly letters: ReadonlySet<string>;
  /** The overdue tasks that have a result. */
  readonly results: ReadonlySet<string>;
}

/** An input of the machine. An answer repeats the `version` of the read that it answers. */
export type TaskInput =
  | { readonly type: "tick" }
  | { readonly type: "notified"; readonly id: string; readonly news: News }
  | { readonly type: "checked"; readonly version: number; readonly finding: Finding }
  | { readonly type: "listed"; readonly version: number; readonly listing: Listing }
  | {
      readonly type: "swept";
      readonly version: number;
      readonly findings: readonly Finding[];
      /** False if the broker has left a read unanswered. */
      readonly isWhole: boolean;
    };

/** A write to the queue. If it fails, a later sweep asks for it again. */
export type Move =
  /** Queues or cancels a task, if a host has set it aside. */
  | { readonly type: "release" | "cancel"; readonly id: string }
  /** Deletes a task's messages up to a sequence. */
  | { readonly type: "remove"; readonly id: string; readonly upTo: number };

/** A read at the broker. A sweep is `list` and then `sweep`, and always ends with `swept`. */
export type Read = { readonly version: number } & (
  | { readonly type: "check"; readonly lookup: Lookup }
  | { readonly type: "list"; readonly withLetters: boolean; readonly overdue: readonly string[] }
  | {
      readonly type: "sweep";
      readonly lookups: readonly Lookup[];
      /** The tasks that the queue lacks. After a rename they may be under the other name. */
      readonly missing: readonly string[];
    }
);
