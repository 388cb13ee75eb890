import { ASSISTANT_PREFIX, MeshError, isMeshError, handoffLockThread } from "@plexus/core";
import { tool, type ToolContext } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";
import { Source } from "../client/source.ts";
import { transferTool, type AssistantAsTool } from "../tool-list.ts";
import type { TurnContext } from "../turn/context/context.ts";
import type { TeamTool } from "./capabilities.ts";
import { assertOwnerRight } from "./rights-check.ts";
import { assertProtected } from "./safeguards.ts";
import { awaitRemote } from "./waiting.ts";

/** Maximum number of hand-offs in one turn. Assistants that pass a message back and forth would never answer it. */
const MAX_HANDOFFS = 5;
/** Timeout in ms for reaching the assistant that is to take a hand-off: longer than a host takes to replace a dead host. */
const GREET_MS = 10_000;

const input = z.object({
  reason: z.string().optional().describe("Why. It reads the whole conversation, too."),
});

/** The tools that hand a conversation to other assistants. A call only names the next speaker: the conversation's owner does the rest. */
export function transferTools(mesh: Mesh, targets: readonly AssistantAsTool[]): TeamTool[] {
  const names = new Set(targets.map(({ assistant }) => transferTool(assistant)));

  async function transfer(assistant: string, context: TurnContext, { key, signal }: ToolContext) {
    const { home, thread, turn, remarks } = context;
    if (turn.earlier.length >= MAX_HANDOFFS) {
      const problem = `This message has been handed on ${MAX_HANDOFFS} times. Answer it yourself.`;
      throw new MeshError("STEP_LIMIT", problem);
    }
    const calls = turn.steps.findLast((one) => one.type === "reply")?.toolCalls;
    const first = calls?.find(({ name }) => names.has(name))?.name;
    if (first !== transferTool(assistant)) {
      throw new MeshError("CONFLICT", `Only the first hand-off of a step counts: ${first}.`);
    }
    assertProtected(mesh, context, ASSISTANT_PREFIX + assistant);
    // `greet` below tests only this host's right, and this host is the owner only at the first hand-off.
    if (turn.speaker !== undefined && assistant !== home) assertOwnerRight(mesh, home, assistant);
    const lockSource = new Source(mesh, assistant, handoffLockThread(home, thread));
    const greet = () => lockSource.sendCommand("greet", { home }, { signal, timeout: GREET_MS });
    const { guards } = await awaitRemote(context, greet).catch((error: unknown) => {
      if (!isMeshError(error, "NO_AGENT") && !isMeshError(error, "TIMEOUT")) throw error;
      const problem = `${assistant} cannot be reached now, so the conversation stays with you.`;
      throw new MeshError("NO_AGENT", problem, { cause: error });
    });
    remarks.set(key, { passesTo: { assistant, guards } });
    return `The conversation is now with ${assistant}, which answers the user from here on.`;
  }

  const toolOf = ({ assistant, description }: AssistantAsTool): TeamTool => {
    const purpose = `Hands the conversation to the assistant ${assistant}, which then answers the user in your place.`;
    const made = tool(transferTool(assistant), {
      description: description ? `${purpose} ${description}` : purpose,
      input,
      run: () => undefined,
    });
    return { ...made, runIn: (turn, _given, call) => transfer(assistant, turn, call) };
  };
  return targets.map(toolOf);
}
