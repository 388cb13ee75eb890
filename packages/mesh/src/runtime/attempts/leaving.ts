// The one rule for when a handler may leave its host before it has ended, in a drain or to wait at
// the broker.

/** The open waits and the past actions of a running handler. */
export interface HandlerActivity {
  /** The numbers of its open waits. `other` is a wait for a run, or for memory. */
  readonly waits: { readonly questions: number; readonly tasks: number; readonly other: number };
  /** The effects that are under way, except those that are blocked on a question. */
  readonly effects: number;
  /** True while a call, a command or another send is under way. */
  readonly isSending: boolean;
  /** True if another execution would repeat a model call or an unsafe send. */
  readonly wouldRepeat: boolean;
}

/**
 * - `working`: something other than a question or a task is under way, and finishes first.
 * - `bound`: the handler only waits, but starting it again would repeat something.
 * - `asking`, `awaiting tasks`: it may leave.
 */
export type Mobility = "working" | "bound" | "asking" | "awaiting tasks";

/** A handler may leave only if it merely waits, and if starting it again repeats nothing. */
export function mobilityOf({ waits, effects, isSending, wouldRepeat }: HandlerActivity): Mobility {
  if (isSending || effects + waits.other > 0) return "working";
  if (waits.questions + waits.tasks === 0) return "working";
  if (wouldRepeat) return "bound";
  return waits.questions > 0 ? "asking" : "awaiting tasks";
}
