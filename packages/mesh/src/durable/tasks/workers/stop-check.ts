import { nowMs } from "../../../base/clock.ts";
import { reasonOf } from "../cancellation.ts";
import { measuredDeadlineOf } from "../message.ts";
import type { TaskServices } from "../services.ts";
import { clearStatus, endedStatus } from "../status.ts";
import { isLate } from "../own-error.ts";

/** Resolves with the reason why a task's work must stop, or undefined if it may continue. Never rejects. */
export type StopCheck = () => Promise<string | undefined>;

/**
 * Creates a check that asks the broker whether a task was canceled or has missed its deadline. It needs no task host, and waits out
 * outages.
 * @param seek finds the streams that hold the task
 */
export function stopCheck(id: string, seek: () => Promise<TaskServices | undefined>): StopCheck {
  let sought: Promise<TaskServices | undefined> | undefined;
  let deadline: Promise<number> | undefined;
  const check = async (services: TaskServices): Promise<string | undefined> => {
    const { store, runtime } = services;
    deadline ??= services
      .retryUntilDecided(() => store.queued(id))
      .then((queued) => (queued ? measuredDeadlineOf(queued, store.clock) : Infinity));
    const deadlineMs = await deadline; // read the queue first: a task that has left it already has a result
    const result = await services.retryUntilDecided(() => store.result(id));
    const status = result && (await clearStatus(runtime.personalKeys, endedStatus(result)));
    if (status?.state === "canceled") return reasonOf(id, "canceled");
    const late = deadlineMs <= nowMs() || (status?.error && isLate(status.error));
    return late ? reasonOf(id, "late") : undefined;
  };
  return async () => {
    try {
      const services = await (sought ??= seek());
      return services && (await check(services));
    } catch {
      sought = Promise.resolve(undefined); // stop checking: a role may host a graph but not read its tasks
      return undefined;
    }
  };
}
