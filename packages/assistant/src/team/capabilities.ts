import { MAX_TIMER_MS, isMeshError, type Agent } from "@plexus/core";
import { agentTool, type Tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { AgentAsTools } from "../tool-list.ts";
import type { TurnContext } from "../turn/context.ts";
import { submitFor } from "./safeguards.ts";
import { awaitCancellation, hasTimedOut, isCanceled, awaitRemote } from "./waiting.ts";

/** A tool whose calls need the turn that makes them. */
export interface TeamTool extends Tool {
  runIn?(turn: TurnContext, ...call: Parameters<Tool["run"]>): unknown;
}

/** The capabilities of a contract as tools. A durable one is submitted under the call's key, so a take-over finds the same task. */
export function capabilityTools(mesh: Mesh, contract: Agent, item: AgentAsTools): TeamTool[] {
  const { only = Object.keys(contract.capabilities), approve = false, timeout } = item;
  const toolOf = (name: string): TeamTool => {
    const called = agentTool(mesh.agents, contract, name, {
      approve: typeof approve === "boolean" ? approve : approve.includes(name),
      ...(timeout !== undefined && { timeout }),
    });
    if (contract.capabilities[name]!.durable === undefined) return called;
    return {
      ...called,
      timeout, // the capability's own timeout bounds one attempt, not the task
      runIn: (turn, input, { key, signal }) =>
        awaitRemote(turn, async () => {
          const options = { key, cancelWithParent: false };
          const task = await submitFor(mesh, turn, contract, name, input, options);
          try {
            return await task.result({ signal, timeout: MAX_TIMER_MS });
          } catch (error) {
            const isStopped = isCanceled(turn) && isMeshError(signal.reason, "CANCELED");
            if (isStopped || hasTimedOut(signal)) await awaitCancellation(task.cancel());
            throw error;
          }
        }),
    };
  };
  return only.map(toolOf);
}
