import {
  ASSISTANT_PREFIX,
  MAX_TIMER_MS,
  assistantOf,
  canceledError,
  isMeshError,
} from "@plexus/core";
import { agentTool, type Tool } from "@plexus/llm";
import { haltsOf, type Halt, type TaskHandle } from "@plexus/mesh";
import { effectOf } from "../log/job-words.ts";
import { submitFor } from "../team/safeguards.ts";
import type { Background } from "./background.ts";
import { persistently, type JobLink } from "./link.ts";

/** A durable capability as the tool of one job. The task has the call's key, so a host that takes the job over finds the same one. */
export function taskTool(
  link: JobLink,
  { contract, capability }: Extract<Background, { kind: "capability" }>,
): Tool {
  const { source } = link;
  const { mesh, assistant: home, thread } = source;

  const run: Tool["run"] = async (input, { key, signal, progress }) => {
    const { about, owners = [], labels = [] } = link.record!.work!;
    const origin = { home, thread, about };
    const onBehalfOf = [...owners.map((name) => ASSISTANT_PREFIX + name), ...labels];
    const options = { key, cancelWithParent: false, anyInput: true, onBehalfOf };
    const submit = () => submitFor(mesh, origin, contract, capability, input, options);
    const task = await persistently(source, signal, submit);
    try {
      for await (const event of task.events({ signal, timeout: MAX_TIMER_MS }))
        if (event.type === "progress") progress?.({ fraction: event.fraction, note: event.note });
      return await task.result({ signal });
    } catch (error) {
      return afterFailure(task, error);
    }
  };

  async function afterFailure(task: TaskHandle, error: unknown): Promise<unknown> {
    // A task that has completed before its cancellation still has a result to report.
    if (link.ended.aborted && !(await task.cancel())) return task.result({ signal: link.leaving });
    // The mesh cannot hold one task back, so the halt of an assistant cancels it, unless the task's own agent is halted too.
    if (haltsAssistant(link.leaving.reason) && !haltsOf(mesh).stop(contract.name, capability))
      await task.cancel();
    // The connection has failed, and not the task. The job is tried again.
    if (isMeshError(error, "NOT_CONNECTED")) link.giveUp(error);
    if (!isMeshError(error, "CANCELED")) throw error;
    throw canceledError(error.message + effectOf(link.record!.job));
  }

  // Pass only `invoke`, because this tool submits, and so needs no right to call.
  const caller = { agents: { invoke: mesh.agents.invoke.bind(mesh.agents) } };
  return { ...agentTool(caller, contract, capability), run };
}

function haltsAssistant(reason: unknown): boolean {
  return (
    isMeshError(reason, "HALTED") && assistantOf((reason.details as Halt).agent ?? "") !== undefined
  );
}
