import type { Agent, AgentCaller, Duration } from "@plexus/core";
import type { z } from "zod";
import { agentNode, taskNode, type Submitter } from "../remote/agent-nodes.ts";
import type { AgentFunction, AgentInput, AgentReply } from "./agent.ts";

/** Maps a turn to the input of a capability, and the capability's answer to a reply. */
interface TurnMapping<In extends z.ZodType, Out extends z.ZodType> {
  readonly input: (turn: AgentInput) => z.input<In>;
  readonly reply: (answer: z.output<Out>, turn: AgentInput) => AgentReply;
}

type Capability<A extends Agent, K extends keyof A["capabilities"]> = TurnMapping<
  A["capabilities"][K]["input"],
  A["capabilities"][K]["output"]
>;

/**
 * Makes a capability of an agent on the mesh a member of a pattern. A run that resumes calls it again if no answer was
 * recorded.
 *
 * @example
 * ```ts
 * import { agent, connect } from "plexus";
 * import { capabilityAgent, lastText, sequential } from "plexus/workflow";
 * import { z } from "zod";
 *
 * const Greeter = agent("greeter", {
 *   capabilities: { greet: { input: z.string(), output: z.string() } },
 * });
 * await using mesh = await connect();
 * const greeter = capabilityAgent(mesh, Greeter, "greet", {
 *   input: ({ messages }) => lastText(messages, "user"),
 *   reply: (greeting) => greeting,
 * });
 * const desk = sequential({ agents: { greeter } });
 * ```
 */
export function capabilityAgent<A extends Agent, K extends keyof A["capabilities"] & string>(
  caller: AgentCaller,
  contract: A,
  capability: K,
  options: Capability<A, K> & { readonly timeout?: Duration },
): AgentFunction {
  const { reply, ...rest } = options;
  // The node returns only the result of `reply`, so it is a valid agent function.
  return agentNode(caller, contract, capability, { ...rest, output: reply }) as AgentFunction;
}

/**
 * Makes a durable capability of an agent on the mesh a member of a pattern. Each turn is a task, and a run that resumes waits
 * for the task that it has submitted.
 */
export function taskAgent<A extends Agent, K extends keyof A["capabilities"] & string>(
  submitter: Submitter,
  contract: A,
  capability: K,
  options: Capability<A, K> & { readonly deadline?: Duration },
): AgentFunction {
  const { reply, ...rest } = options;
  return taskNode(submitter, contract, capability, { ...rest, output: reply }) as AgentFunction;
}
