import { MAX_TIMER_MS, isMeshError, type Agent } from "@plexus/core";
import { agentTool, type Tool } from "@plexus/llm";
import { keyedId, type Mesh } from "@plexus/mesh";
import { openCalls } from "../log/transcript.ts";
import type { AgentAsTools } from "../tool-list.ts";
import { approvedKey, callKey } from "../turn/tools/call-key.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { callingAgents } from "./callers.ts";
import { labelsOf } from "./labels.ts";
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
    // Pass only `invoke`, because `checkTeamRights` checks the rights of a team.
    const caller = { agents: { invoke: mesh.agents.invoke.bind(mesh.agents) } };
    const called = agentTool(caller, contract, name, {
      approve: typeof approve === "boolean" ? approve : approve.includes(name),
      ...(timeout !== undefined && { timeout }),
    });
    if (contract.capabilities[name]!.durable === undefined) return called;
    return {
      ...called,
      timeout, // the capability's own timeout bounds one attempt, not the task
      runIn: (turn, input, { key, signal }) =>
        awaitRemote(turn, async () => {
          const onBehalfOf = [...callingAgents(turn.state), ...labelsOf(turn)];
          const options = { key, cancelWithParent: false, onBehalfOf };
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

/**
 * Lists the tasks that another process may have submitted for a turn's open calls. The tool's name and the call's key give a task's id.
 * @param known the names of agents that may have no host now
 */
export function openTasks(
  mesh: Mesh,
  context: Pick<TurnContext, "home" | "thread" | "state" | "turn">,
  known: readonly string[] = [],
): { task: string; taskAgent: string }[] {
  const agents = [...new Set([...known, ...mesh.agents.list().map(({ agent }) => agent)])];
  return openCalls(context.turn).flatMap(({ name, effect, question }) => {
    const key = question ? approvedKey(context, question) : callKey({ ...context, mesh }, effect);
    if (key === undefined) return [];
    return agents
      .filter((agent) => name.startsWith(`${agent}_`))
      .map((agent) => ({
        task: keyedId(agent, name.slice(agent.length + 1), key),
        taskAgent: agent,
      }));
  });
}
