import type { MeshError, WorkKind } from "@plexus/core";

/** A host of work that is not a task, such as stored commands or turns. @internal */
export interface WorkOwner<Ref> {
  readonly kind: WorkKind;
  /** The name of the entity, assistant or graph. A follower gives `<source>.<name>`, and a schedule gives its target's registered name. */
  readonly owner: string;
  /** Starts the work again. One host calls it for each retry of a dead letter, at least once and always with the same `retryId`. */
  retry(ref: Ref, signal: AbortSignal, retryId: string): Promise<unknown>;
}

/** A piece of work that has failed for good. Nothing in it is erased when a person is forgotten. @internal */
export interface Failure<Ref> {
  /** Identifies the work together with `name`. It has at most one dead letter at a time. */
  readonly key: string;
  /** The command or node that has failed. */
  readonly name: string;
  /** Tells an operator which work this is, as in `conversation c1`. */
  readonly about: string;
  /** The value that `retry` needs to start the work again. */
  readonly ref: Ref;
  readonly error: MeshError;
  readonly attempts: number;
}

/**
 * The dead letter of doubtful work is `pending` until it is discarded or its retry has ended. A
 * discarded letter leaves nothing, so it is `none`. @internal
 */
export type LetterState = "pending" | "retried" | "none";

/** How often a host reads the state of a dead letter that holds a key. */
export const HELD_POLL_MS = 2_000;

/** Keeps one owner's failed work in the mesh's list of dead letters, and takes the retries. @internal */
export interface FailedWork<Ref> {
  /** Resolves with the letter's id. If the broker refuses the letter, logs that and resolves with undefined. Rejects only if closed. */
  store(failure: Failure<Ref>): Promise<string | undefined>;
  /** Like {@link store}, for work that stays open until {@link stateOf} is no longer `pending`. */
  hold(failure: Failure<Ref>): Promise<string | undefined>;
  stateOf(key: string, name: string): Promise<LetterState>;
  /** Removes the dead letter of work that has been done or deleted meanwhile, if there is one. Never rejects. */
  drop(key: string, name: string): Promise<void>;
  /** Takes no more retries. */
  close(): void;
}
