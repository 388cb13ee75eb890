import type { Duration } from "@plexus/core";

/** Options for an instance that hosts partitions. */
export interface EntityHostOptions {
  /** Share of the partitions relative to other instances. Default 1. */
  readonly weight?: number;
  /** How long an idle key stays in memory. Default 5 min. */
  readonly passivateAfter?: Duration;
  /** How long a drain waits for running commands. Default 30 s, and 5 min for a command that waits for a model. */
  readonly drainTimeout?: Duration;
  /** @internal The capability whose tasks are the only source of these threads. A halt of it stops them too. */
  readonly haltsWith?: { readonly agent: string; readonly capability: string };
}
