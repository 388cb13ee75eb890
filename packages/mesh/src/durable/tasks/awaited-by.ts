import { backoffMs, type Work } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { sendTaskControl } from "../../runtime/control/control-message.ts";
import type { Runtime } from "../../runtime/runtime.ts";

const FIRST_MS = 1_000;
const MAX_PAUSE_MS = 30_000;
const FIRST_LOOK_MS = 250;
const MAX_LOOK_MS = 1_000;
/** The longest interval at which a waiting handler repeats an unchanged deadlock-detection message. */
export const MAX_REPEAT_MS = 4_000;

/**
 * If a workflow node inside a task waits for the task `child`, notifies the parent task's host, because the child may need the parent's
 * slot in a concurrency limit. Repeats the notice, since the parent may move to another host. Returns a function that stops this.
 */
export function notifyAwaitedByRun(
  work: Work,
  runtime: Runtime,
  child: string,
): (() => void) | undefined {
  const parent = /^task@([0-9A-Z]{26})$/.exec(work.step?.name.thread ?? "")?.[1];
  if (parent === undefined) return undefined;
  let timer: NodeJS.Timeout;
  const notifyLater = (attempt: number): void => {
    const pauseMs = backoffMs({ firstMs: FIRST_MS, maxMs: MAX_PAUSE_MS }, attempt);
    timer = setTimeout(() => {
      if (runtime.link.connected) sendTaskControl(runtime, "awaits", parent, child);
      notifyLater(attempt + 1);
    }, pauseMs).unref();
  };
  notifyLater(1);
  return () => clearTimeout(timer);
}

/**
 * Tells the hosts of `child` which concurrency limits the waiting handler or node occupies, for deadlock detection (`deadlock-detector.ts`).
 * Sends nothing while the waiter occupies no limit. Returns a function that stops the messages.
 */
export function notifyHeldLimits(
  work: Work,
  runtime: Runtime,
  child: string,
): (() => void) | undefined {
  const [task, run] = [work.task, work.step?.run];
  if (!task?.isHeld && run === undefined) return undefined;
  let timer: NodeJS.Timeout;
  let sent = { labels: "", pauseMs: 0, againMs: 0 };
  const look = (inMs: number): void => {
    const labels = [...new Set([...(task?.heldLimits() ?? []), ...(run?.heldLimits() ?? [])])];
    const same = labels.join() === sent.labels;
    if (labels.length > 0 && runtime.link.connected && (!same || nowMs() >= sent.againMs)) {
      const pauseMs = same ? Math.min(2 * sent.pauseMs, MAX_REPEAT_MS) : FIRST_LOOK_MS;
      sent = { labels: labels.join(), pauseMs, againMs: nowMs() + pauseMs };
      sendTaskControl(runtime, "holds", child, labels);
    }
    timer = setTimeout(look, inMs, Math.min(2 * inMs, MAX_LOOK_MS)).unref();
  };
  timer = setTimeout(look, FIRST_LOOK_MS, FIRST_LOOK_MS).unref();
  return () => clearTimeout(timer);
}
