import type { Call } from "./calls.ts";
import type { Lead } from "./leads.ts";
import type { Entry, Round } from "./records.ts";

/** An effect of the running execution. */
export interface Active {
  readonly call: Call;
  readonly name: string;
  readonly use: number;
  /** The id that earlier releases gave this effect, by counting the uses of its name. */
  readonly counted: string;
  readonly lead: Lead | undefined;
  /** The hash of the input or prompt. The second call with the same name and hash has the suffix `#2`. */
  input: string | undefined;
  /** An earlier call of the name has stated an input. */
  readonly afterInput: boolean;
  /** For a stated input: the same text for all calls with this parent, name and input. */
  readonly work: string | undefined;
  /** The effect's function. It is dropped when the call ends, because its variables may be large. */
  run: ((key: string) => unknown) | undefined;
  /** Around a failure: the hash of the text of `run`, and the positions of the `await`s that lead to the call. */
  code?: string;
  /** The call before this one, or with parallel branches that of its own branch. */
  readonly previous: Call | undefined;
  /** Set for a model call: the hash of its prompt without dates and times. */
  readonly timeless: string | undefined;
  /** The call follows plain I/O, in code that the handler awaits neither directly nor through `Promise.all`. */
  detached: boolean;
  /** The call follows plain I/O, and its name may be that of other calls. */
  readonly unmarked: boolean;
  /** The name already identifies the work. */
  readonly isUnique: boolean;
  /** The id of the previous effect of the call's branch, if that has failed. */
  readonly afterFailure: string | undefined;
  /** The previous call of the name has failed, so this one is a retry or the next item of a loop. */
  readonly mayRetry: boolean;
  /** The calls that share this call's id and key, if it is a retry or has failed. */
  tries?: Tries;
  /** The failure that this call makes final. */
  settles?: Tries;
  /** The id of the latest effect after whose failure the handler has gone on. */
  readonly caught: string | undefined;
  readonly beganMs: number;
  nth: number;
  /** The indexes in `Promise.all` of the branch that awaits the call. `awaitedBy` is the same, unless an input identifies the call. */
  branch?: string | undefined;
  awaitedBy?: string;
  /** The call's branch has used the name before, and so have other branches. They may be the workers of a pool. */
  repeats?: true;
  round?: Round | undefined;
  /** Resolves when the call may use its record, unless the replay has been stopped by then. */
  cleared?: Promise<unknown> | undefined;
  ambiguous?: true;
  batch?: Batch;
  /** Counts the calls of the name that a queue has started. */
  item?: number;
  /** The number of the pool's item whose first or later call this is. */
  begins?: number;
  continues?: number;
  /** For an item's first call: the id of the effect before its pool. */
  pool?: string | undefined;
  /** The call's pool has begun with another number of items than in an earlier execution. */
  resized?: true;
  /** A library has started the call, which is the first of its name and has no input. */
  opensPool?: true;
  /** The call may be ahead of another item's recorded call, as when a loop begins its round before another loop does. */
  jumps?: true;
  /** The call's item has awaited the effect of another item, which hides its later calls from its own async context. */
  sharesPromise?: true;
  began?: true;
  endedMs?: number;
  gapMs?: number;
  /** Another call of the name was open at the same time. */
  overlaps?: true;
  postponed?: true;
  wasPostponed?: true | undefined;
  reserved?: Promise<unknown> | undefined;
}

/** A call that has failed, and the retries that share its id. */
export interface Tries {
  readonly first: Active;
  last: Active;
  readonly entry: Entry | undefined;
  count: number;
  /** It is 0 if a replay has given the first call the result of its retry. */
  failures: number;
  error?: unknown;
  /** A call with effects inside cannot share its id, because their records belong to it. */
  hasNested?: boolean;
  /** A call that is no retry has followed. */
  isSettled?: true;
}

/** The calls of one name that follow one effect within one turn of the event loop. */
export interface Batch {
  size: number;
  last: Active;
  /** An earlier batch has followed the same effect. */
  readonly isLater: boolean;
  readonly opensPool: true | undefined;
  isOpen: boolean;
}

export const scopeOf = ({ parent }: Call, name: string): string => `${parent?.id ?? ""}/${name}@`;

/** Identifies a call with a stated input in every execution. */
export const inputKey = ({ call, name, input }: Active): string => scopeOf(call, name) + input!;

/** Compares two values of `Active.code`. A rejected `Promise.all` cuts a stack trace short. */
export const isSameCode = (a: string, b: string): boolean => a.startsWith(b) || b.startsWith(a);

/** Whether the handler has stated the effect's input. */
export function hasStatedInput({ input, timeless }: Active): boolean {
  return input !== undefined && timeless === undefined;
}
