import {
  ASSISTANT_PREFIX,
  MAX_PUSHBACK_MS,
  currentWork,
  errorText,
  raceSignal,
  type MeshError,
  type MessageContext,
  type NextAttempt,
  WorkEnd,
  onAbort,
} from "@plexus/core";
import type { Tool } from "@plexus/llm";
import { keyedId } from "@plexus/mesh";
import { asStep } from "@plexus/workflow";
import type { Assistant } from "../assistant.ts";
import type { JobOutcome } from "../log/protocol/job-commands.ts";
import { excerptOf } from "../log/job-words.ts";
import { chosenTools } from "../team/chosen.ts";
import { approvalRuleOf } from "../team/tool-approval.ts";
import { changeSince } from "../turn/tools/approved-input.ts";
import { bindTool, type CallScope } from "../turn/tools/bound-tool.ts";
import { limitsOf, runCall } from "../turn/tools/run-call.ts";
import { evalLimitsOf } from "../turn/context/setting.ts";
import { isContextMismatch, valuesOf } from "../turn/context/turn-values.ts";
import { backgroundOf, stubbed } from "./background.ts";
import type { JobLink } from "./link.ts";
import { failure, outcomeOfCall, overdue } from "./outcomes.ts";
import { taskTool } from "./task-tool.ts";

/** A job fails after its tool has been started this many times by hosts that died or left before the tool finished. */
const MAX_EXECUTIONS = 10;
/** The time in ms after a call in which the host that has made it may not have announced yet that it takes jobs. */
const ANNOUNCE_MS = 5_000;
/** A task may have completed while no host followed it, so the host of an overdue job gets this many ms to read the result. */
const LAST_READ_MS = 5_000;

/** The host that has taken a job's task. */
interface CallHost {
  readonly assistant: Assistant;
  readonly instance: string;
  /** The ids of all instances that take the assistant's jobs. */
  readonly instances: readonly string[];
}

/** The tool that this host has for a job. With `mismatch`, another version of the assistant is preferred. */
interface Found {
  readonly tool?: Tool;
  readonly values?: MessageContext;
  readonly mismatch?: string;
  /** True if the job has to wait for a version that can run it, even if no such host exists now. */
  readonly isOwed?: boolean;
}

/**
 * Executes the job of a tool or of a durable capability with `runCall`, as a turn does. Rejects if the job is canceled and has no result,
 * or if another host is to take it.
 */
export async function runJobCall(host: CallHost, link: JobLink): Promise<JobOutcome> {
  const { assistant, instance, instances } = host;
  const { job, work, declinedBy = [] } = link.record!;
  await using opened = new AsyncDisposableStack();
  let found: Found;
  try {
    found = await findTool(assistant, link, opened);
  } catch (error) {
    link.leaving.throwIfAborted();
    if (!isContextMismatch(error)) return failure(job, errorText(error));
    found = { mismatch: errorText(error), isOwed: work!.approved === true };
  }
  const { tool, values = {}, mismatch, isOwed } = found;
  const age = Date.now() - job.askedAt;
  const hasUntried = instances.some((one) => one !== instance && !declinedBy.includes(one));
  if (mismatch && (isOwed || age < (hasUntried ? MAX_PUSHBACK_MS : ANNOUNCE_MS)))
    return link.postpone("a host that can run it", { declinedBy: instance });
  return tool ? run(assistant, link, tool, values) : failure(job, mismatch!);
}

async function findTool(
  assistant: Assistant,
  link: JobLink,
  opened: AsyncDisposableStack,
): Promise<Found> {
  const { job, work, task } = link.record!;
  const { mesh, thread } = link.source;
  const isChosen = assistant.tools === undefined && assistant.perTurn?.tools;
  const values = isChosen || job.kind === "tool" ? valuesOf(assistant, work!) : {};
  const site = { assistant, thread, values, effects: { signal: link.leaving } };
  const tools = isChosen ? await chosenTools(site, opened, mesh.log) : (assistant.tools ?? []);
  const real = backgroundOf({ name: assistant.name, tools }).get(job.name);
  const stub = evalLimitsOf(assistant)?.standIn(job.name);
  const own = real && stub ? stubbed(job.name, real, stub) : real;
  if (own === undefined || own.kind === "assistant" || own.kind !== job.kind)
    return { mismatch: `There is no background tool ${job.name} any more.` };
  if (own.kind === "capability" && !(task && job.startedAt)) {
    // Store the task's id before the job begins, so that a stop or a deletion finds the task whatever happens to this host.
    const taskAgent = own.contract.name;
    await link.sendCommand("updateJob", {
      task: keyedId(taskAgent, own.capability, work!.key),
      taskAgent,
    });
  }
  const tool = own.kind === "tool" ? own.tool : taskTool(link, own);
  if (stub ?? (task && job.startedAt)) return { tool, values };
  const { input, reading, approved } = work!;
  const checked = tool.check(input);
  if (!("value" in checked)) return { mismatch: `The input does not match: ${checked.problem}` };
  if (!reading || !changeSince({ call: { ...job, input }, reading }, tool)) return { tool, values };
  // A person or a rule has decided on the input as the earlier schema read it.
  const mismatch =
    "The tool would now get another input than the one that was approved. Call it again.";
  return approved || tool.approve || approvalRuleOf(assistant, job.name)
    ? { mismatch }
    : { tool, values, mismatch };
}

async function run(
  assistant: Assistant,
  link: JobLink,
  tool: Tool,
  values: MessageContext,
): Promise<JobOutcome> {
  const { job, work, executions = 1 } = await link.begin();
  const { key, turn, input, about, deadlineMs } = work!;
  const { mesh, thread, assistant: home } = link.source;
  if (job.kind === "tool" && executions > MAX_EXECUTIONS)
    return failure(job, `${MAX_EXECUTIONS} processes have ended while they executed it.`);
  const leastMs = job.kind === "tool" ? 0 : LAST_READ_MS;
  const leftMs =
    executions === 1 ? deadlineMs : Math.max(job.startedAt! + deadlineMs - Date.now(), leastMs);
  if (leftMs === 0) return overdue(work!);
  const signal = AbortSignal.any([link.ended, link.leaving]);
  const progress: CallScope["progress"] = ({ value }) =>
    link.update({ progress: excerptOf(value) });
  const scope = { mesh, assistant, thread, about, values, progress, effects: { signal } };
  const call = { id: job.id, name: job.name, input };
  const bound = await bindTool(scope, tool, call, false);
  const limits = { ...limitsOf(scope), toolTimeout: leftMs, timeoutText: overdue(work!).text };
  const onWait = (next: NextAttempt, { code }: MeshError) => {
    if (next.refusals?.postponed === 1) {
      link.update({ progress: { waitingFor: next.waitsFor } });
      const fields = { assistant: assistant.name, conversation: thread, code };
      mesh.log.info(fields, `a model call of tool ${job.name} waits: ${code}`);
    }
    return mesh.tasks.openWork.waiting("job", assistant.name, next);
  };
  const step = { graph: ASSISTANT_PREFIX + home, thread, run: turn, step: job.id };
  const workEnd = new WorkEnd();
  onAbort(link.ended, () => workEnd.announce("was canceled"));
  const asJob = currentWork().with({ job: { signal, endsAt: Date.now() + leftMs, onWait } });
  const running = asJob.run(() =>
    asStep(step, () => runCall(scope, bound, call, key, limits), true, { signal, workEnd }),
  );
  const result = await raceSignal(running, AbortSignal.any([link.leaving, link.deleted]));
  workEnd.announce(result.failed ? "has ended" : "has succeeded");
  return outcomeOfCall(job.name, result, assistant.show?.exceptions);
}
