import type { Call } from "./calls.ts";
import type { Lead } from "./leads.ts";
import type { Round } from "./records.ts";

/** An effect of the running execution. */
export interface Active {
  readonly call: Call;
  readonly name: string;
  readonly use: number;
  /** The id that earlier releases gave this effect, by counting the uses of its name. */
  readonly counted: string;
  readonly lead: Lead | undefined;
  /** The hash of the input or prompt. The second call with the same name and hash has the suffix `#2`. */
  readonly input: string | undefined;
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
  /** The failed call with the same name and stated input, whose id and key this call takes over. */
  readonly retryOf: Active | undefined;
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
  /** The call may be ahead of another item's recorded call, as when a loop begins its round before another loop does. */
  jumps?: true;
  began?: true;
  endedMs?: number;
  gapMs?: number;
  /** Another call of the name was open at the same time. */
  overlaps?: true;
  postponed?: true;
  wasPostponed?: true | undefined;
  reserved?: Promise<unknown>;
}

/** The calls of one name that follow one effect within one turn of the event loop. */
export interface Batch {
  size: number;
  last: Active;
  /** An earlier batch has followed the same effect. */
  readonly isLater: boolean;
  isOpen: boolean;
}

/** Whether the handler has stated the effect's input. */
export function hasStatedInput({ input, timeless }: Active): boolean {
  return input !== undefined && timeless === undefined;
}
