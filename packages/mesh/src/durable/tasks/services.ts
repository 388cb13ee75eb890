import type { TaskStore } from "../../transport/tasks/task-store.ts";
import type { StoreClient } from "../../runtime/store-client.ts";

/** The store and broker client that both submitters and workers use. */
export type TaskServices = StoreClient<TaskStore>;
