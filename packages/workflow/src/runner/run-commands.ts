import { MeshError } from "@plexus/core";
import type { Command } from "../model/command.ts";
import type { Driver } from "./driver.ts";
import type { InvokeOptions } from "./graph-options.ts";
import { answeredInterrupt, asks, interruptsOf } from "../model/interrupt.ts";
import { assertRetryable } from "../storage/migration.ts";
import { canRetry, isOver } from "../model/task.ts";

/* Commands that callers send to an existing run. */

/** Throws `NO_RUN` if the thread's last run has ended without failing, or if there is no run. */
export function assertContinuable({ run }: Driver, thread: string): void {
  if (isOver(run) && run.status !== "failed") throw nothing(thread);
}

/** Continues a run that is paused, was left by its process, or has failed. */
export function continueRun(driver: Driver, thread: string, id: string | undefined): void {
  const withId = id === undefined ? {} : { id };
  if (driver.take({ type: "proceed", ...withId })) return;
  if (!isOver(driver.run)) return;
  if (canRetry(driver.run)) assertRetryable(driver.run, driver.plan);
  if (driver.take({ type: "retry", ...withId })) return;
  throw nothing(thread);
}

function nothing(thread: string): MeshError {
  return new MeshError("NO_RUN", `On thread ${thread} there is no run to continue.`);
}

/** The id of the task whose question the command answers: the task that the command names, or the only task that is asking. */
export function answeredTask(
  { run }: Driver,
  { resume, interrupt }: Command,
  thread: string,
  question?: string,
): string {
  if (resume === undefined) {
    throw new MeshError("INVALID_INPUT", "A command without resume is for nodes to return.");
  }
  const ids = interruptsOf(run).map(({ id }) => id);
  const which = answeredInterrupt(thread, ids, interrupt);
  if (question && !asks(run, question)) {
    throw new MeshError("NO_RUN", `The run on thread ${thread} asks another question by now.`);
  }
  return which;
}

/** The error for a repeated input whose run is no longer the thread's last one. */
export function replacedError(thread: string, run: string): MeshError {
  return new MeshError("CONFLICT", `Another run has followed run ${run} on thread ${thread}.`);
}

/** True if the run has already accepted the command with this id. */
export function wasTaken({ run }: Driver, id: string | undefined): boolean {
  return id !== undefined && run.taken.includes(id);
}

/** Registers the caller's listener and calls `tell`, which passes events to the driver. Removes the listener if `tell` throws. */
export function takeWithListener(driver: Driver, options: InvokeOptions, tell: () => void): void {
  const { listener, signal, begun } = options;
  if (listener) driver.listen(listener);
  try {
    tell();
  } catch (error) {
    if (listener) driver.unlisten(listener);
    throw error;
  }
  driver.cancelOn(signal);
  begun?.(driver.run.run);
}
