import { isMeshError, toMeshError, type ThreadCall } from "@plexus/core";
import type { CommandInput, Taken } from "../log/protocol/commands.ts";
import type { ConversationState } from "../log/state.ts";

type Answer = Pick<
  CommandInput<"answer">,
  "question" | "approved" | "asUser" | "ended" | "withdrawer"
>;

/**
 * Runs a command that answers questions, and writes an audit entry for each answer. The trail cannot forget, so it gets neither a person's
 * name nor a tool's input.
 * @param work passes the state to `note` before it stores the answers, because the state then drops their questions
 */
export async function withAnswerAudit(
  command: ThreadCall,
  answers: readonly Answer[],
  work: (note: (state: ConversationState) => void) => Promise<Taken>,
): Promise<Taken> {
  const calls = new Map<string, { tool: string; from?: string }>();
  const record = (outcome: string): void => {
    for (const answer of answers) {
      const { question, approved } = answer;
      const about = { ...calls.get(question), by: answererOf(answer) };
      const details = { approved, ...about, question, command: command.id };
      command.audit?.({ action: "conversation.answer", outcome, details });
    }
  };
  try {
    const taken = await work(({ questions }) => {
      for (const { id, call, from, speaker } of questions) {
        const asker = from ?? speaker;
        calls.set(id, { tool: call.name, ...(asker && { from: asker }) });
      }
    });
    if (!taken.repeated) record("ok");
    return taken;
  } catch (error) {
    // After `FENCED`, the command is retried on the new owner, which writes the audit entry.
    if (!isMeshError(error, "FENCED")) record(toMeshError(error).code);
    throw error;
  }
}

function answererOf({ asUser, ended, withdrawer }: Answer): "user" | "staff" | "expiry" {
  if (ended === "expired") return "expiry";
  return asUser ? "user" : (withdrawer ?? "staff");
}
