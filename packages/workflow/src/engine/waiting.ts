// Suspends tasks, and wakes them when their timers fire.
import { takeMail } from "./mailbox.ts";
import type { StepTasks } from "./step-tasks.ts";
import type { RunEvent } from "../model/event.ts";
import type { RunState, Task } from "../model/run.ts";
import { keepAnswers, offerOf, timedOut } from "../model/task.ts";

/**
 * Puts a running task to sleep. An event that is in the mailbox already wakes it at once.
 * @param root the run of the outermost graph, which keeps the mailbox
 * @returns false if the task is not running
 */
export function beginWait(
  tasks: StepTasks,
  root: RunState,
  task: Task,
  event: Extract<RunEvent, { type: "waits" }>,
): boolean {
  if (task.state.is !== "running") return false;
  const { wait } = event;
  keepAnswers(task, event);
  const mail = wait.kind === "event" ? takeMail(root, wait.name) : undefined;
  const until = "until" in wait && mail === undefined ? wait.until : undefined;
  tasks.sleep(task, { is: "waiting", wait }, until);
  if (mail !== undefined) tasks.wake(task, offerOf(wait, mail.value));
  return true;
}

/** Puts a task that has failed to sleep until its next attempt. */
export function backOff(
  tasks: StepTasks,
  task: Task,
  retryAt: number,
  {
    refusedSince,
    renewsAt,
    hostsLost,
    subject,
    strays,
    turn,
    isCheck,
  }: Omit<Extract<RunEvent, { type: "failed" }>, "error">,
): void {
  const runs = isCheck ? 0 : 1;
  task.attempt += runs;
  if (turn === undefined) delete task.turn;
  else task.turn = turn;
  if (hostsLost === undefined) delete task.hostsLost;
  else task.hostsLost = hostsLost;
  if (strays === undefined) delete task.strays;
  else task.strays = strays;
  if (subject === undefined) delete task.subject;
  else task.subject = subject;
  if (renewsAt === undefined) delete task.renewsAt;
  else task.renewsAt = renewsAt;
  if (refusedSince === undefined) delete task.refusedSince;
  else {
    task.before = (task.before ?? 0) + runs;
    task.refusedSince = refusedSince;
  }
  tasks.sleep(task, { is: "backoff", until: retryAt }, retryAt);
}

/** Wakes a task whose timer has fired. Returns false if the task no longer waits for that time. */
export function wakeWhenDue(tasks: StepTasks, task: Task, until: number): boolean {
  const { state } = task;
  if (state.is === "backoff" && state.until === until) {
    tasks.ready(task);
  } else if (state.is === "waiting" && "until" in state.wait && state.wait.until === until) {
    tasks.wake(task, timedOut(state.wait));
  } else return false;
  return true;
}
