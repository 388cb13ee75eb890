import { isSegment, joinParts, oncePerSegment, partsOf, withResults } from "@plexus/core";
import type { Message } from "../../base/model.ts";
import type { HistoryRules } from "./history-rules.ts";
import { callsAsText, paired, withSignatures } from "./tool-history.ts";

const EMPTY = "(empty)";
const GO_ON: Message = { role: "user", text: "Continue." };
const RECEIVED: Message = { role: "assistant", text: "I have the results." };

/**
 * Reshapes a conversation to satisfy a provider's rules, without losing content. Each message's new form depends only on earlier messages
 * and on its own tool results, so a growing conversation keeps its prefix and the provider's cache stays valid.
 */
export function repaired(
  messages: readonly Message[],
  rules: HistoryRules,
  offersTools: boolean,
): readonly Message[] {
  const used = new Set<string>();
  const parts = partsOf(messages).map((part) => {
    const alone = isSegment(part) ? repairedAlone(part, rules, offersTools) : undefined;
    if (alone === undefined || alone.ids.some((id) => used.has(id))) {
      return repairedPart(part, rules, offersTools, used);
    }
    for (const id of alone.ids) used.add(id);
    return alone.messages;
  });
  const turns = joinParts(parts);
  return isUnasked(turns, rules) ? turns.concat(GO_ON) : turns;
}

/**
 * Adapts one segment of a history to a provider's rules, with caching. Undefined if its tool calls need new ids, which depend on earlier
 * calls.
 */
const repairedAlone = oncePerSegment(
  (part: readonly Message[], rules: HistoryRules, offersTools: boolean) => {
    const used = new Set<string>();
    const messages = repairedPart(part, rules, offersTools, used);
    const given = part.flatMap((one) => (one.role === "assistant" && one.toolCalls) || []);
    const ids = [...used];
    return given.every(({ id }, at) => id === ids[at]) ? { messages, ids } : undefined;
  },
);

function repairedPart(
  messages: readonly Message[],
  rules: HistoryRules,
  offersTools: boolean,
  used: Set<string>,
): Message[] {
  const whole = paired(
    messages.map(withoutBlanks).filter((one) => one !== undefined),
    rules.callIds,
    used,
  );
  const told =
    rules.needsTools && !offersTools
      ? callsAsText(whole)
      : whole.map((one) => withSignatures(one, rules.signatures));
  return inTurns(withSystem(told, rules.system), rules);
}

/** Claude and Bedrock reject blank text. A user's blank message gets a placeholder, because the model has to answer it. */
function withoutBlanks(message: Message): Message | undefined {
  if (message.role === "tool") {
    return withResults(message, (one) =>
      typeof one.output === "string" && isBlank(one.output) ? { ...one, output: EMPTY } : one,
    );
  }
  if (!isBlank(message.text) || (message.role === "assistant" && message.native)) return message;
  if (message.role === "user")
    return message.attachments?.length ? message : { ...message, text: EMPTY };
  return message.role === "assistant" && message.toolCalls?.length
    ? { ...message, text: "" }
    : undefined;
}

/** Whether a text is missing or only whitespace. A message with tool calls may have no text. */
function isBlank(text: string | undefined): boolean {
  return !/\S/.test(text ?? "");
}

/** Turns a late system message into a user message in place. Moving it to the start would lose its timing and invalidate the cache. */
function withSystem(
  messages: readonly Message[],
  rule: HistoryRules["system"],
): readonly Message[] {
  if (rule === "anywhere") return messages;
  const placed: Message[] = [];
  for (const message of messages) {
    const last = placed.at(-1);
    if (message.role !== "system" || last === undefined) placed.push(message);
    else if (last.role !== "system") {
      placed.push({ ...message, role: "user", text: `<system>\n${message.text}\n</system>` });
    } else if (rule === "leading") placed.push(message);
    else placed[0] = joined(last, message);
  }
  return placed;
}

function inTurns(messages: readonly Message[], rules: HistoryRules): Message[] {
  const turns: Message[] = [];
  for (const message of messages) {
    const last = turns.at(-1);
    if (message.role === "assistant" && isUnasked(turns, rules)) turns.push(GO_ON);
    if (message.role === "user" && rules.alternates) {
      if (last?.role === "tool") turns.push(RECEIVED);
      if (last?.role === "user") {
        turns[turns.length - 1] = joined(last, message);
        continue;
      }
    }
    turns.push(message);
  }
  return turns;
}

/** Whether the rules require a user message before the model's next turn. */
function isUnasked(turns: readonly Message[], rules: HistoryRules): boolean {
  const last = turns.findLast(({ role }) => role !== "system");
  if (last === undefined) return rules.userFirst;
  return last.role === "assistant" && rules.userLast && !last.native?.paused;
}

type PlainMessage = Exclude<Message, { role: "assistant" | "tool" }>;

function joined(first: PlainMessage, second: PlainMessage): Message {
  const attachments = [...(first.attachments ?? []), ...(second.attachments ?? [])];
  const text = `${first.text}\n\n${second.text}`;
  return { ...first, ...second, text, ...(attachments.length > 0 && { attachments }) };
}
