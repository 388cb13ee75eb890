import type { Message, StreamResponse, Task, TaskStatus } from "@a2a-js/sdk";
import {
  questionText,
  isEndedOrWaiting,
  type AssistantTaskView,
} from "../facade/assistant-task-view.ts";
import { STATES, artifactOf, messageOf } from "./events.ts";
import { partOf } from "./parts.ts";

const APPROVAL = {
  type: "object",
  properties: { approved: { type: "boolean" }, reason: { type: "string" } },
  required: ["approved"],
};

export function toA2aTask(view: AssistantTaskView): Task {
  const { id, conversation, text, output } = view;
  return {
    id,
    contextId: conversation,
    status: statusOf(view),
    // The text of structured output is already its JSON, so the result artifact needs no text part.
    artifacts: [
      ...(text === "" ? [] : [artifactOf("text", text)]),
      ...(output === undefined ? [] : [artifactOf("result", output)]),
    ],
    history: [],
    metadata: { skill: "chat" },
  };
}

/** Yields the updates from `before` to `view`. A task that has ended or waits for a person always gets a status update. */
export function* assistantTaskUpdates(
  before: AssistantTaskView,
  view: AssistantTaskView,
): Generator<StreamResponse> {
  const ids = { taskId: view.id, contextId: view.conversation, metadata: undefined };
  const update = (name: string, value: unknown, append: boolean, lastChunk: boolean) =>
    ({
      payload: {
        $case: "artifactUpdate",
        value: { ...ids, artifact: artifactOf(name, value), append, lastChunk },
      },
    }) as const;
  const isLast = isEndedOrWaiting(view) && view.state !== "input_required";
  if (view.text !== before.text || (isLast && view.text !== "" && view.state !== before.state)) {
    // If text was retracted, replace the whole artifact with the remaining text.
    const append = before.text !== "" && view.text.startsWith(before.text);
    yield update("text", view.text.slice(append ? before.text.length : 0), append, isLast);
  }
  if (view.output !== before.output) yield update("result", view.output, false, true);
  if (view.state !== before.state || isEndedOrWaiting(view))
    yield { payload: { $case: "statusUpdate", value: { ...ids, status: statusOf(view) } } };
}

function statusOf({
  id,
  conversation,
  state,
  since,
  questions,
  error,
}: AssistantTaskView): TaskStatus {
  const says = (text: string, metadata: Message["metadata"]) =>
    messageOf([partOf(text)], { taskId: id, contextId: conversation, metadata });
  const [question] = state === "input_required" ? questions : [];
  let message: Message | undefined;
  if (question) {
    const { call, answerer, outputSchema } = question;
    const how =
      answerer === "user"
        ? 'Answer "yes" or "no".'
        : "You cannot answer this. The task goes on when they have, and you can go on talking meanwhile.";
    message = says(
      `${questionText(question)} ${outputSchema ? "Send the value as a data part." : how}`,
      {
        question: question.id,
        answerer,
        tool: call.name,
        ...(answerer === "user" && { schema: outputSchema ?? APPROVAL }),
      },
    );
  } else if (error) message = says(error.message, { code: error.code });
  return { state: STATES[state], message, timestamp: new Date(since).toISOString() };
}
