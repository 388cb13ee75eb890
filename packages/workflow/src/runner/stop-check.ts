import { canceledError, withinRequest, type ThreadHandover } from "@plexus/core";
import type { RunEvent } from "../model/event.ts";
import type { RunState, Task } from "../model/run.ts";

/** Resolves to the reason why a run must stop, or to undefined if the run may continue. */
export type StopCheck = () => Promise<string | undefined>;

interface Cancelable {
  readonly active: boolean;
  readonly run: RunState;
  take(event: RunEvent): boolean;
}

type Stops = ThreadHandover["stops"];

/** Wraps a stop check in a function that cancels the run and rejects when the check returns a reason. */
export function cancelingOn(
  check: StopCheck | undefined,
  run: Cancelable,
): (() => Promise<void>) | undefined {
  if (check === undefined) return undefined;
  return async () => {
    const reason = await check();
    if (reason === undefined) return;
    if (run.active) run.take({ type: "cancel", reason });
    throw canceledError(reason);
  };
}

/** Like {@link cancelingOn}. Undefined unless an operator has stopped the run's cascade. */
export function cancelingIfStopped(stops: Stops, driver: Cancelable) {
  const stop = stops?.stopOf(requestOf(driver.run)?.cascade);
  return stop && cancelingOn(async () => stop.message, driver);
}

/** Executes a node within its request's budgets and cascade. A stop meanwhile cancels the run. */
export function forRequest<T>(stops: Stops, driver: Cancelable, task: Task, node: () => T): T {
  const request = requestOf(driver.run);
  if (request === undefined) return node();
  const outcome = withinRequest(request.budgets, node, undefined, request);
  if (stops && request.cascade && !task.undoes && outcome instanceof Promise) {
    const ignore = stops.watch(() => {
      const stop = stops.stopOf(requestOf(driver.run)?.cascade);
      if (stop && driver.active) driver.take({ type: "cancel", reason: stop.message });
    });
    outcome.then(ignore, ignore);
  }
  return outcome;
}

function requestOf({ run, spending }: RunState): RunState["spending"] {
  return spending?.run === run ? spending : undefined;
}
