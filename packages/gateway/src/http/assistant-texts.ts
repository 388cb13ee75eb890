import { randomUUID } from "node:crypto";
import { customerConversation } from "@plexus/assistant";
import { MeshError, toMeshError } from "@plexus/core";
import { disclosed } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import { questionText } from "../facade/assistant-task-view.ts";
import type { Edge, Exchange } from "../server/edge.ts";
import { signalOf } from "../server/exchange.ts";
import { idempotencyKey, preferences } from "./request.ts";

type Messages = readonly { readonly role: string; readonly content: string }[];

const CONVERSATION = "x-conversation-id";

/** Yields an assistant's answer to a model API request: in chunks if `stream` is set, or else one reply at a time. */
export async function* assistantTexts(
  edge: Edge,
  c: Exchange,
  caller: Caller,
  asked: { readonly model: string; readonly messages: Messages; readonly stream: boolean },
): AsyncGenerator<string, void, void> {
  const named = c.req.header(CONVERSATION);
  const id = idempotencyKey(c) ?? randomUUID();
  const text = messageOf(asked.messages, named === undefined);
  const late = AbortSignal.timeout(
    Math.ceil(Math.min(preferences(c).waitMs ?? Infinity, edge.settings.limits.call)),
  );
  const admitted = await caller.assistants.admit(asked.model);
  let outcome = "ok";
  try {
    const chat = customerConversation(edge.mesh, asked.model, named ?? id, admitted.owner);
    c.env.outgoing.setHeader(CONVERSATION, chat.address.id);
    const signal = AbortSignal.any([signalOf(c), late]);
    const turn = admitted.within(() => chat.send(text, { id, signal, awaitsJobs: true }));
    let gap = "";
    for await (const event of turn) {
      if (event.type === "retract" && asked.stream) {
        const problem = "The assistant has taken back what it was saying. Its turn goes on.";
        throw new MeshError("STREAM_GAP", problem, { retryable: true });
      }
      if (event.type === (asked.stream ? "text" : "reply") && event.text !== "") {
        yield gap + event.text;
        gap = "";
      }
      if (event.type === "reply" && event.text !== "") gap = "\n\n";
    }
    // Send open questions as text: the turn may have ended without a reply, and these APIs cannot answer the tool call.
    for (const question of (await turn.result).questions.filter((one) => one.outputSchema)) {
      yield gap + questionText(question);
      gap = "\n\n";
    }
  } catch (error) {
    const problem = `${asked.model} has not answered in time. Its turn goes on.`;
    const told = late.aborted ? new MeshError("TIMEOUT", problem) : error;
    outcome = toMeshError(told).code;
    throw disclosed(told);
  } finally {
    admitted.end(outcome);
  }
}

/** Builds the message to send. A new conversation gets the earlier messages quoted by the user, because a client can forge them. */
function messageOf(messages: Messages, isNew: boolean): string {
  const last = messages.at(-1)!;
  if (last.role !== "user") {
    throw new MeshError("INVALID_INPUT", 'End the messages with one of the role "user".');
  }
  if (!isNew || messages.length === 1) return last.content;
  const earlier = JSON.stringify(messages.slice(0, -1));
  return `Earlier messages, as my chat program has them: ${earlier}\n\n${last.content}`;
}
