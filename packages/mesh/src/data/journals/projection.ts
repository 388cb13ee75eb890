import type { Duration } from "@plexus/core";
import type { SourceContract, SourceEvent } from "./event-source.ts";

/** A projection's reducers, by event type. A reducer returns the new state, and may mutate the state that it receives. */
export type ProjectionHandlers<S extends SourceContract, State> = {
  readonly [N in keyof S["events"] & string]?: (
    state: State,
    event: Extract<SourceEvent<S>, { readonly type: N }>,
  ) => State;
};

/** The progress of a projection that is building its state. */
export interface ProjectionProgress {
  /** The number of events folded since the build started. */
  readonly events: number;
  /** The sequence of the last event in the state. */
  readonly sequence: number;
  /** The target sequence: that of the last stored event when the build started. */
  readonly of: number;
}

/** Defines how a projection folds the events of a journal or entity into a state. */
export interface ProjectionSpec<S extends SourceContract, State> {
  /** One subject token of at most 48 characters. With `store: "bucket"`, projections of the same name and source share one state. */
  readonly name: string;
  /** The state before the first event, or a function that returns it. */
  readonly initial: State | (() => State);
  /** The reducers, by event type. An event without a reducer leaves the state unchanged. */
  readonly on: ProjectionHandlers<S, State>;
  /**
   * Where the state is kept. `memory` (default) builds it in this process from all events. `bucket` stores the state and its position at
   * the broker: one of the processes that use the name folds events, and the others read the stored state.
   */
  readonly store?: "memory" | "bucket";
  /** A stored state is rebuilt when `on`, `initial` or this changes. Increase it when you change a function that they call. Default 1. */
  readonly version?: number;
  /** Called periodically while the state is being built. */
  readonly onProgress?: (progress: ProjectionProgress) => void;
}

/** A state that is kept up to date with the events of a journal or entity. Disposing stops the projection. */
export interface Projection<State> extends AsyncDisposable {
  /** The state as of {@link sequence}. For a bucket projection, this is the stored state. Do not mutate it. */
  readonly state: State;
  /** The sequence of the last event in the state. */
  readonly sequence: number;
  /**
   * Resolves when the state includes all events that were stored at the projection's start, except any that the broker has lost. Rejects if
   * the projection fails first, or with `CANCELED` if it is stopped first.
   */
  readonly caughtUp: Promise<void>;
  /**
   * Resolves when the projection has stopped. Rejects with `INCOMPATIBLE_EVENT`, `COMPACTED`, `AGENT_FAILED` or `MESSAGE_TOO_LARGE` if it
   * cannot continue.
   */
  readonly ended: Promise<void>;
  /**
   * Resolves with the state once it includes `sequence`. Pass the sequence that an append returned to read your own writes. Rejects with
   * `TIMEOUT` after `timeout` (default 30 s).
   */
  waitFor(sequence: number, options?: { timeout?: Duration; signal?: AbortSignal }): Promise<State>;
  /** Rebuilds the state from all events, or from a compaction's snapshot and the later events. Resolves when it has caught up. */
  rebuild(options?: { onProgress?: (progress: ProjectionProgress) => void }): Promise<void>;
  stop(): Promise<void>;
}
