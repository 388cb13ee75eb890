import type { MeshError, Permit } from "@plexus/core";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import type { TaskAddress } from "../../../transport/tasks/task-lane.ts";
import type { TaskServices } from "../services.ts";
import type { MovedTasks } from "../tenants/moved-tasks.ts";
import type { LaneHistory } from "./lane-history.ts";
import type { WorkerPeers } from "./worker-peers.ts";
import type { Execution } from "../../../runtime/executor/execution.ts";

/** The parts of the worker that `TaskOwnership` uses. */
export interface OwningWorker {
  readonly services: TaskServices;
  readonly agent: string;
  readonly peers: WorkerPeers;
  readonly history: LaneHistory;
  readonly lanes: {
    readonly contested: ReadonlySet<string>;
    movedTasks(run: HeldRun): MovedTasks | undefined;
  };
  /** If this worker is moving the task to its own lane, resolves when the task has left the old lane. Otherwise undefined. */
  moved(task: string): Promise<unknown> | undefined;
}

/** The parts of a task's execution that `TaskOwnership` uses. */
export interface HeldRun {
  readonly address: TaskAddress;
  readonly delivered: Delivery;
  /** True if the handler only waits for work that is recorded elsewhere. */
  readonly follows: boolean;
  readonly permit: Permit | undefined;
  readonly execution:
    | (Pick<Execution, "keepResults"> & {
        readonly task: { readonly forwarded: Promise<void> | undefined };
      })
    | undefined;
  cancel(reason: MeshError): void;
  acknowledge(task: TaskFate): void;
  /** Called when the execution has released its task. */
  ended(): void;
}

/** Why a delivery is acknowledged: this execution has stored its task's output, the task has another result, or it continues as another message. */
export type TaskFate = "succeeded" | "ended" | "requeued";
