import type { Capability, ResolvedDurability, Envelope } from "@plexus/core";
import type { TaskMetrics } from "../../../base/metrics/metrics.ts";
import type { TaskServices } from "../services.ts";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import type { TaskNotification } from "../message.ts";
import type { TaskAddress } from "../../../transport/tasks/task-lane.ts";
import type { Work } from "../../../base/metrics/activity.ts";
import type { PersonalKey } from "../../../base/personal-key.ts";
import type { TaskOwnership } from "../ownership/task-ownership.ts";
import type { TaskLedger } from "../../../runtime/sends/task-ledger.ts";

/** The parts of the worker that `TaskOutcome` uses. */
export interface EndingOwner {
  readonly services: TaskServices;
  readonly agent: string;
  readonly instance: string;
  readonly runs: { readonly size: number };
  readonly work: Work;
  metrics(capability: string): TaskMetrics;
  served(
    capability: string,
  ): { served: { capability: Capability }; durability: ResolvedDurability } | undefined;
}

/** The parts of an execution that `TaskOutcome` uses. */
export interface EndingRun {
  readonly owner: EndingOwner;
  readonly instance: string;
  readonly address: TaskAddress;
  readonly delivered: Delivery;
  readonly ledger: TaskLedger;
  /** This and `durability` are missing if the message is no task that the agent takes. */
  readonly envelope?: Envelope;
  readonly durability?: ResolvedDurability;
  /** The indexes of the events that the stop of a cascade has taken out of the group. */
  stoppedEvents?: readonly number[];
  readonly ownership: Pick<
    TaskOwnership,
    "abandon" | "done" | "leaveQueued" | "wasAlone" | "yieldToRetry"
  >;
  readonly attempt: number;
  /** The client that submitted the task, or empty if unknown. */
  readonly client: string;
  /** The encryption key of the person whom the task is about. */
  readonly key: PersonalKey | undefined;
  /** When the execution started, in ms on the monotonic clock. */
  readonly startedMs: number;
  /** Set if the task is to wait at the broker for the answers to these questions. */
  readonly departure?: { readonly questions: readonly string[] } | undefined;
  announce(): unknown;
  notify(news: TaskNotification, value: unknown): void;
  /** Retries a write until it is stored. While the broker refuses the write, notifies the task's waiters. */
  record<T>(stream: string, write: () => Promise<T>): Promise<T>;
}
