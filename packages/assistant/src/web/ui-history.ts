import type { Conversation } from "../client/conversation.ts";
import type { ConversationEvent, EventOf } from "../client/events.ts";
import type { HistoryOptions, HistoryPage } from "../client/history.ts";
import { userParts } from "../formats/to-ui.ts";
import { UiChunks, type TurnMetadata, type UiChunk } from "./ui-chunks.ts";
import { withFeedback } from "./ui-feedback.ts";
import { restoreImported } from "./ui-imported.ts";

interface Part extends Record<string, unknown> {
  type: string;
  approval?: { readonly id: string };
}

/** The AI SDK's `UIMessage`. */
interface UiMessage {
  readonly id: string;
  readonly role: "user" | "assistant";
  readonly parts: Part[];
  metadata?: TurnMetadata;
}

interface UiPage extends Omit<HistoryPage, "events"> {
  readonly messages: UiMessage[];
  /** The message that a turn is still writing, and its index. `followChat` keeps its draft. */
  readonly running?: { readonly id: string; readonly at: number };
}

/** A page of a conversation as `useChat` holds it: a message for each of the user's, and one for each turn. */
export async function uiHistory(chat: Conversation, options: HistoryOptions): Promise<UiPage> {
  let { events, position, earlier } = await chat.history(options);
  // A turn stays on one page with the turn that it replaces or continues.
  while (earlier !== undefined && needsTurnBefore(events.find(isTurnStart))) {
    const page = await chat.history({ before: earlier, turns: 1 });
    [events, earlier] = [[...page.events, ...events], page.earlier];
  }
  const later = options.before === undefined ? [] : await laterOutcomes(chat, events, position);
  const messages = new Messages();
  for (const event of [...events, ...later]) messages.add(event);
  restoreImported(messages.list(), events);
  const newest = options.before === undefined ? events : undefined;
  const rated = await withFeedback(chat, messages.list(), newest);
  const running = messages.running();
  return {
    messages: rated,
    position,
    ...(earlier !== undefined && { earlier }),
    ...(running && { running }),
  };
}

function needsTurnBefore(start: EventOf<"turn-start"> | undefined): boolean {
  return (start?.regenerates ?? start?.continues) !== undefined;
}

/** The stored events of a conversation, the newest first. */
export async function* backwards(chat: Conversation): AsyncGenerator<ConversationEvent, void> {
  let before: string | undefined;
  do {
    const page = await chat.history({ before });
    yield* page.events.toReversed();
    before = page.earlier;
  } while (before !== undefined);
}

export function isTurnStart(event: ConversationEvent): event is EventOf<"turn-start"> {
  return event.type === "turn-start";
}

/** Reads from newer history pages the answers and tool results for the questions that are still open in one page. */
async function laterOutcomes(
  chat: Conversation,
  events: readonly ConversationEvent[],
  position: string,
): Promise<ConversationEvent[]> {
  const open = new Set<string | undefined>();
  for (const event of events) {
    if (event.type === "question") open.add(event.id);
    if (event.type === "tool-result") open.delete(event.question);
  }
  const found: ConversationEvent[] = [];
  if (open.size === 0) return found;
  for await (const event of backwards(chat)) {
    if (Number(event.position) <= Number(position)) break;
    if (event.type === "answer" && open.has(event.id)) found.push(event);
    if (event.type === "tool-result" && open.has(event.question)) found.push(event);
  }
  return found.toReversed();
}

/** Builds UI messages from the chunks of stored events, as a browser does from the chunks of a stream. */
class Messages {
  readonly #chunks = new UiChunks();
  readonly #messages: UiMessage[] = [];
  readonly #calls = new Map<string, Part>();
  /** The id of each question's call. */
  readonly #asked = new Map<string, string>();
  #turn: UiMessage = { id: "", role: "assistant", parts: [] };
  /** The turns that failed or were stopped, and that no later turn has replaced. They are listed even if they are empty. */
  readonly #broken = new Set<string>();
  /** Where the turn's last reply begins among its parts, if that reply calls no tool. */
  #answerAt: number | undefined;
  #isRunning = false;

  list(messages = this.#messages): UiMessage[] {
    return messages.filter(
      ({ id, parts }) => this.#broken.has(id) || parts.some(({ type }) => type !== "step-start"),
    );
  }

  running(): UiPage["running"] {
    if (!this.#isRunning) return undefined;
    const before = this.#messages.slice(0, this.#messages.indexOf(this.#turn));
    return { id: this.#turn.id, at: this.list(before).length };
  }

  add(event: ConversationEvent): void {
    if (event.type === "message") {
      const metadata = event.metadata !== undefined && { metadata: event.metadata as TurnMetadata };
      this.#messages.push({ id: event.id, role: "user", parts: userParts(event), ...metadata });
    } else if (event.type === "turn-start" && event.continues !== this.#turn.id) {
      if (event.regenerates === (this.#turn.metadata?.turn ?? this.#turn.id)) this.#dropAnswer();
      this.#messages.push((this.#turn = { id: event.turn, role: "assistant", parts: [] }));
      this.#answerAt = undefined;
    } else if (event.type === "turn-start") {
      // Only the last turn of a continued message is regenerated.
      this.#answerAt = undefined;
    } else if (event.type === "reply") {
      this.#answerAt = event.toolCalls.length === 0 ? this.#turn.parts.length : undefined;
    } else if (event.type === "turn-end" && ["failed", "stopped"].includes(event.status)) {
      this.#broken.add(event.turn);
      // The AI SDK's `validateUIMessages` refuses a message without parts.
      if (this.#turn.parts.length === 0) this.#turn.parts.push({ type: "step-start" });
    }
    if (event.type === "turn-start") this.#isRunning = true;
    if (event.type === "turn-end") this.#isRunning = false;
    for (const chunk of this.#chunks.of(event)) this.#take(chunk);
    if (event.type === "question") this.#asked.set(event.id, event.call.id);
    if (event.type === "answer") this.#endWait(event.id);
  }

  /** A page loads its messages once after an answer, which may be before the tool has a result. */
  #endWait(question: string): void {
    const part = this.#calls.get(this.#asked.get(question) ?? "");
    const { waitingFor, ...labels } = (part?.["toolMetadata"] ?? {}) as Record<string, unknown>;
    if (part && waitingFor === "staff") part["toolMetadata"] = labels;
  }

  /** Removes the answer of a turn that is regenerated. Its tool calls stay. */
  #dropAnswer(): void {
    const { id, parts, metadata } = this.#turn;
    if (this.#answerAt !== undefined)
      parts.splice(this.#answerAt + Number(parts[this.#answerAt]?.type === "step-start"));
    delete metadata?.finishReason;
    this.#broken.delete(id);
  }

  #take(chunk: UiChunk): void {
    const { parts } = this.#turn;
    switch (chunk.type) {
      case "start-step":
        return void parts.push({ type: "step-start" });
      case "text-start":
        return void parts.push({ type: "text", text: "", state: "done" });
      case "reasoning-start":
        return void parts.push({ type: "reasoning", id: chunk.id, text: "", state: "done" });
      case "text-delta":
      case "reasoning-delta":
        return void (parts.at(-1)!["text"] = chunk.delta);
      case "text-end":
        return void (chunk.citations && (parts.at(-1)!["citations"] = chunk.citations));
      case "message-metadata":
        return void (this.#turn.metadata = { ...this.#turn.metadata, ...chunk.messageMetadata });
      case "tool-input-start":
      case "tool-input-available": {
        const { type, toolName, ...call } = chunk;
        if (!parts.some((one) => one["toolCallId"] === call.toolCallId)) {
          parts.push(
            call.dynamic ? { type: "dynamic-tool", toolName } : { type: `tool-${toolName}` },
          );
          this.#calls.set(call.toolCallId, parts.at(-1)!);
        }
        return this.#set(type === "tool-input-start" ? "input-streaming" : "input-available", call);
      }
      case "tool-approval-request": {
        const { toolCallId, approvalId: id, reason, isAutomatic } = chunk;
        const approval = {
          id,
          ...(reason && { requestReason: reason }),
          ...(isAutomatic && { isAutomatic }),
        };
        return this.#set("approval-requested", { toolCallId, approval });
      }
      case "tool-approval-response": {
        const { type: _, approvalId: id, ...response } = chunk;
        const [toolCallId, part] = [...this.#calls].find(([, one]) => one.approval?.id === id)!;
        return this.#set("approval-responded", {
          toolCallId,
          approval: { ...part.approval, ...response },
        });
      }
      case "tool-output-available":
      case "tool-output-error":
      case "tool-output-denied": {
        const { type, ...result } = chunk;
        return this.#set(type.slice("tool-".length), result);
      }
      default:
        if ("data" in chunk || "sourceId" in chunk || "mediaType" in chunk) this.#add(chunk);
    }
  }

  /** A data part replaces the earlier one of its type and id. */
  #add(part: { readonly type: string; readonly id?: string }): void {
    const { parts } = this.#turn;
    const isSame = (one: Part) => one.type === part.type && one["id"] === part.id;
    const at = part.id === undefined ? -1 : parts.findIndex(isSame);
    parts[at < 0 ? parts.length : at] = { ...part };
  }

  #set(state: string, chunk: { toolCallId: string; approval?: object; dynamic?: true }): void {
    const { dynamic: _, ...fields } = chunk;
    Object.assign(this.#calls.get(fields.toolCallId)!, fields, { state });
  }
}
