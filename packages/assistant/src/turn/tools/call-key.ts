import { createHash } from "node:crypto";
import { canonicalJson, toJson, type ConversationCall } from "@plexus/core";
import { firstPart } from "../../log/running-turn.ts";
import { callEffect } from "../../log/transcript.ts";
import type { TurnSetting } from "../context/setting.ts";

// A tool's key must not depend on the turn's id, which is new when a turn begins again after a restore. Turns without `keyedByCall`
// keep the key of their effect, with which an earlier release has begun them.

/**
 * The idempotency key of the call that an effect executes. It derives from the conversation, the input that began the turn, the tool and
 * its input, and the number of equal calls before it. The step number is left out, because a retried model may reorder its calls.
 */
export function callKey(
  {
    turn,
    state,
    home,
    thread,
    mesh,
  }: Pick<TurnSetting, "turn" | "state" | "home" | "thread" | "mesh">,
  effect: string,
): string | undefined {
  const { keyedByCall, inputs } = firstPart(turn);
  if (!keyedByCall) return undefined;
  const calls = turn.steps.flatMap((step) =>
    step.type === "reply"
      ? step.toolCalls.map((call, index) => ({ call, name: callEffect(step.effect ?? "", index) }))
      : [],
  );
  const at = calls.findIndex(({ name }) => name === effect);
  const { call } = calls[at]!;
  const equal = calls.slice(0, at).filter((one) => isSameCall(one.call, call)).length;
  const cause = [state.deletedAt ?? 0, inputs[0]?.type, inputs[0]?.id, turn.earlier.length];
  // An edit may keep its message's id, so add the edit count. Conversations without edits keep their existing keys.
  if (state.edits) cause.push(`edit ${state.edits}`);
  return uuidOf([mesh.mesh, home, thread, ...cause, call.name, inputText(call), equal]);
}

/** The key of an approved call. It depends only on the question, whatever turns lie between the question and its answer. */
export function approvedKey(
  { turn }: Pick<TurnSetting, "turn">,
  question: string,
): string | undefined {
  return firstPart(turn).keyedByCall && uuidOf(["approved", question]);
}

/** The id of a call's question. Readers see it, so it does not reveal the key of a call that needs no approval. */
export function questionId(key: string): string {
  return uuidOf(["question", key]);
}

export function isSameCall(a: ConversationCall, b: ConversationCall): boolean {
  return a.name === b.name && inputText(a) === inputText(b);
}

function inputText({ input }: ConversationCall): string {
  return canonicalJson(toJson([input]));
}

/** A UUID of version 8 (RFC 9562) from SHA-256. */
function uuidOf(parts: readonly unknown[]): string {
  const hex = createHash("sha256").update(JSON.stringify(parts)).digest("hex");
  return hex.replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, "$1-$2-8$3-a$4-$5");
}
