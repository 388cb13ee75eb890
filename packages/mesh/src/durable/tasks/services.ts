import type { Duration } from "@plexus/core";
import { TaskStore } from "../../transport/tasks/task-store.ts";
import { StoreClient } from "../../runtime/store-client.ts";
import { taskRetention } from "../../transport/tasks/task-retention.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { JetStream } from "../../transport/jetstream/jetstream.ts";

/** The store and broker client that both submitters and workers use. */
export type TaskServices = StoreClient<TaskStore>;

/**
 * How long the records of tasks are kept. A process without a role can lengthen the age of existing streams, but can shorten it only while
 * they are empty and have the default age. An age from `plexus prune` takes precedence. A warning is logged if an age is not applied.
 */
export interface TaskOptions {
  /** How long results and keys are kept. Effects are kept as long, and also while their task is queued or a dead letter. Default 1 d. */
  readonly results?: Duration;
  /** Deletes dead letters at this age. Default: each stays until it is retried or discarded. */
  readonly deadLetters?: Duration;
}

/** Creates the client for the task streams under the runtime's subjects. */
export function taskServices(runtime: Runtime, js: JetStream, options: TaskOptions): TaskServices {
  const store = new TaskStore(
    runtime.link,
    js,
    runtime.subjects,
    taskRetention(runtime.link, runtime.log, options),
  );
  const reopen = (): Promise<void> => {
    store.forget();
    return store.open();
  };
  return new StoreClient(runtime, js, store, { reopen });
}
