import {
  attachmentsOf,
  quotedOutput,
  type Attachment,
  type ConversationEntry,
  type PromptMessage,
  type TurnRequest,
} from "@plexus/core";
import { contextOfTurn } from "../log/message-context.ts";
import { sendsOfCall, type PostponedCall } from "../turn/tools/postponed-calls.ts";
import { firstPart, type RunningTurn } from "../log/running-turn.ts";
import type { ConversationState } from "../log/state.ts";
import { admittedText, openingOf } from "../log/transcript.ts";
import { isAwaited, lastingRequest } from "../log/unattended.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { FREE } from "../turn/turn-end.ts";

const INTERRUPTED =
  "A failure has interrupted your work on the following, so it is late. Finish it now. Calls that have a result above stay done, so do not repeat them.";

/** The fields of an input that takes up the work of an unfinished turn. The id deduplicates it. */
export function resuming(turn: RunningTurn) {
  const request: TurnRequest = { ...lastingRequest(turn), unattended: true, resumes: turn.id };
  return { id: `resume-${turn.id}`, ...contextOfTurn(turn), request };
}

/** Builds the entries that make one later turn run these calls, before it asks the model. */
export function resumptionOfCalls(
  turn: RunningTurn,
  calls: readonly PostponedCall[],
): ConversationEntry[] {
  const { id: resumption, ...fields } = resuming(turn);
  const command = `${resumption}-calls-${turn.earlier.length}`;
  return calls.flatMap(({ call, effect, key, isApproved, question }, at): ConversationEntry[] => {
    const id = `${command}-${at}`;
    const sends = sendsOfCall(turn, effect);
    return [
      {
        type: "question",
        turn: turn.id,
        id,
        call,
        answerer: "staff",
        ...(question?.reading && { reading: question.reading }),
        ...(turn.speaker && { speaker: turn.speaker }),
        ...fields,
        owed: { since: turn.startedAt, postponed: { key, isApproved, sends } },
      },
      { type: "answer", id, command, approved: true },
    ];
  });
}

/**
 * Builds the inputs that take up an unattended turn's work after other turns. A report restates what the model was to answer. A message
 * that has not passed its checks is sent again, so that they run.
 * @param state the state while `turn` was running
 */
export async function resumptionOf(
  { messages }: ConversationState,
  turn: RunningTurn,
  withFiles: TurnContext["withFiles"],
): Promise<ConversationEntry[]> {
  const filesOf = async (attachments: readonly Attachment[] = []) => {
    const files = attachmentsOf((await withFiles([{ role: "user", text: "", attachments }]))[0]);
    return files.length > 0 && { attachments: files };
  };
  const fields = resuming(turn);
  const entries: ConversationEntry[] = [];
  const restated: PromptMessage[] = [];
  const { reopened: _, ...first } = firstPart(turn);
  for (const input of [...first.inputs, ...first.steered].filter((one) => !isAwaited(one))) {
    const isUnchecked = input.type === "message" && admittedText(input, first) === undefined;
    if (isUnchecked || (input.type === "report" && input.request?.resumes)) {
      const { attachments, ...entry } = input;
      const waits = entry.type === "message" && ({ whileBusy: "wait" } as const);
      entries.push({ ...entry, ...waits, ...fields, ...(await filesOf(attachments)) });
    } else if (input.type === "regenerate" && first.inputs.length === 1) {
      restated.push(...messages.filter(({ role }) => role === "user").slice(-1));
    } else restated.push(...openingOf({ ...first, inputs: [input] }));
  }
  if (restated.length > 0) {
    const quoted = restated.map((one) => quotedOutput("text" in one ? one.text : ""));
    entries.push({
      type: "report",
      ...fields,
      assistant: "",
      text: "The assistant takes up work that a failure has interrupted.",
      note: INTERRUPTED + quoted.join(""),
      ...(await filesOf(restated.flatMap(attachmentsOf))),
      jobs: [],
      waiting: [],
      cost: FREE,
      asked: [],
      settled: [],
    });
  }
  return entries.map((one, at) =>
    at === 0 ? one : Object.assign(one, { id: `${fields.id}-${at}` }),
  );
}
