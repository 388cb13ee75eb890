import type { Hosted } from "@plexus/mesh";
import type { RunPlan } from "../contracts/run-plan.ts";

/** The lifecycle hooks of a role. A process runs one role for one run, and resumes from the stored events after a restart. */
export interface Part {
  /** Hosts the role's agent, so that the mesh can discover and call this instance. Default: an agent that only reports its status. */
  host?(): Promise<Hosted>;
  /** Subscribes to the role's input topics, from the run's first event. */
  prepare(plan: RunPlan): Promise<void>;
  /** Data sources only: starts publishing. The first position of the schedule is due at `startAtUs`. */
  start?(startAtUs: number): void;
  /** Feeds only: pauses publishing until `stop`. */
  hold?(): void;
  /** Data sources only: stops publishing before position `limit` of the schedule. */
  stop?(limit: number): void;
  /** Closes the role's resources other than the mesh connection. */
  close?(): Promise<void>;
  /** Called before draining. Stops the role's clock and abandons waits for human approval. */
  leave?(): void;
}
