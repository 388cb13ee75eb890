import { isDeepStrictEqual } from "node:util";
import type { ConversationCall, LeftOut, ToolLabels, WrittenPart } from "@plexus/core";
import type { ConversationEvent, EventOf } from "../client/events.ts";
import { UiParts, type Made, type PartChunk } from "./ui-parts.ts";

/** The chunks of the AI SDK's UI message stream that a conversation needs. */
export type UiChunk =
  | { type: "start"; messageId?: string }
  | { type: "start-step" | "finish-step" | "reset-step" }
  | PartChunk
  | ({ type: "tool-input-available"; toolName: string; input: unknown } & OfCall)
  | ({ type: "tool-output-available"; output: unknown; preliminary?: true } & OfCall)
  | ({ type: "tool-output-error"; errorText: string } & OfCall)
  | { type: "tool-output-denied"; toolCallId: string }
  | {
      type: "tool-approval-request";
      toolCallId: string;
      approvalId: string;
      reason?: string;
      isAutomatic?: true;
    }
  | { type: "tool-approval-response"; approvalId: string; approved: boolean; reason?: string }
  | { type: "message-metadata"; messageMetadata: TurnMetadata }
  | WrittenPart
  | { type: "error"; errorText: string }
  | { type: "finish"; finishReason: string };

/** The `metadata` of a turn's message. */
export interface TurnMetadata {
  status?: string;
  /** The latest turn that has continued the message after a call that the user answers. */
  turn?: string;
  speaker?: string;
  leftOut?: readonly LeftOut[];
  /** Why the turn has failed, as a sentence. */
  error?: string;
  /** Present only if the provider has cut off the turn's last reply. */
  finishReason?: string;
}

/** A response to an approval that the client shows already. */
export interface ShownResponse {
  readonly question: string;
  readonly call: string;
  /** Absent for a call that the client has given a value. */
  readonly approved?: boolean;
}

interface OfCall extends ToolLabels {
  toolCallId: string;
  /** False only while the call waits for the page. The AI SDK runs `onToolCall` for such calls, and sends their outputs automatically. */
  providerExecuted: boolean;
}

type Result = { output: unknown; preliminary?: true } | { errorText: string };

/** A call that is shown, and has no result yet. */
interface OpenCall {
  question?: string;
  answerer?: "staff" | "user";
  approved?: boolean;
  isProviders?: true;
  /** The input that the page has got, until a question is asked about the call. */
  input?: unknown;
  /** A call for the page whose input is held back. A page runs a call when it gets the input, so the server must have accepted it. */
  held?: ConversationCall;
}

const NO_RESULT = "The turn ended before this call had a result.";
const CUT_OFF = new Set(["length", "content-filter"]);
/** The AI SDK rejects a `finish` chunk with a reason that it does not know. */
const REASONS = new Set([...CUT_OFF, "stop", "tool-calls", "error"]);

/** Turns the events of turns into the chunks that fill their messages. Where a message begins is up to the caller. */
export class UiChunks {
  readonly #calls = new Map<string, OpenCall>();
  /** The final (non-draft) chunks of the open step. `reset-step` empties a step, so these chunks are sent again after it. */
  #step: UiChunk[] | undefined;
  /** True after a call that asks the user. No new step begins then, because the AI SDK sends responses only for calls in the last step. */
  #asksUser = false;
  #isStepOver = false;
  #parts = new UiParts();
  /** The labels of each call that a reply has made. */
  readonly #labels = new Map<string, ToolLabels>();
  /** The calls of a reply that is not stored yet. */
  readonly #drafted = new Set<string>();
  /** The `finishReason` of the turn's last reply. */
  #lastReason: string | undefined;
  /** The JSON of the stored parts that the page has got from each running call, by {@link partKey}. */
  readonly #live = new Map<string, Map<string, string>>();
  /** Why the last turn has ended, in the AI SDK's words. */
  finishReason = "other";

  constructor(shown: readonly ShownResponse[] = []) {
    for (const { question, call, approved } of shown) {
      this.#calls.set(
        call,
        approved === undefined ? { question } : { question, answerer: "user", approved },
      );
    }
  }

  of(event: ConversationEvent): UiChunk[] {
    const { messageMetadata } = event;
    const chunks = this.#of(event);
    // The application's metadata comes first, so that Plexus's own fields override it.
    return messageMetadata ? [{ type: "message-metadata", messageMetadata }, ...chunks] : chunks;
  }

  #of(event: ConversationEvent): UiChunk[] {
    switch (event.type) {
      case "data":
        return this.#data(event);
      case "text":
        return [...this.#beginStep(), ...this.#chunksOf(this.#parts.text(event.text))];
      case "part":
        return [...this.#beginStep(), ...this.#chunksOf(this.#parts.piece(event.piece))];
      case "retract":
        return this.#reset();
      case "reply":
        return this.#reply(event);
      case "question":
        return this.#keep(event.outputSchema ? this.#request(event) : this.#question(event));
      case "answer":
        return this.#keep(this.#answer(event));
      case "tool-result":
        return [...this.#written(event), ...this.#result(event)];
      case "progress":
        return this.#progress(event);
      case "turn-start":
        return [
          ...runsAgain(event),
          ...(event.speaker === undefined ? [] : [speakerChunk(event.speaker)]),
        ];
      case "handoff":
        return [speakerChunk(event.to)];
      case "turn-end":
        return this.#end(event);
      default:
        return [];
    }
  }

  #beginStep(): UiChunk[] {
    if (this.#step && (!this.#isStepOver || this.#asksUser)) return [];
    const finished: UiChunk[] = this.#step ? [{ type: "finish-step" }] : [];
    this.#step = [];
    this.#isStepOver = false;
    return [...finished, { type: "start-step" }];
  }

  #keep(chunks: UiChunk[]): UiChunk[] {
    for (const chunk of chunks) this.#step?.push(chunk);
    return chunks;
  }

  #reply(reply: EventOf<"reply">): UiChunk[] {
    this.#lastReason = reply.finishReason;
    const begun = this.#beginStep();
    const { all, rest } = this.#parts.reply(reply);
    const reset = rest ? [] : this.#reset();
    const streamed = new Set(this.#drafted);
    const lacking =
      rest &&
      this.#chunksOf(rest, reply.userTools).filter(
        (one) => one.type !== "tool-input-start" || !streamed.has(one.toolCallId),
      );
    const whole = this.#keep(this.#chunksOf(all, reply.userTools));
    this.#drafted.clear();
    this.#isStepOver = true;
    return [...begun, ...reset, ...(lacking ?? whole)];
  }

  /** Returns the chunks that remove the draft from the page. */
  #reset(): UiChunk[] {
    this.#parts.clear();
    for (const id of this.#drafted) this.#calls.delete(id);
    this.#drafted.clear();
    return this.#step ? [{ type: "reset-step" }, ...this.#step] : [];
  }

  #chunksOf(made: readonly Made[], userTools: readonly string[] = []): UiChunk[] {
    return made.flatMap((one): UiChunk[] => {
      if (one.type === "tool-input-start") this.#drafted.add(one.toolCallId);
      if (one.type === "call" || one.type === "provider-call") {
        const { type, id, name, input, ...labels } = one;
        this.#drafted.add(id);
        this.#labels.set(id, labels);
        if (userTools.includes(name)) {
          this.#calls.set(id, { held: { id, name, input } });
          return [
            {
              type: "tool-input-start",
              toolCallId: id,
              toolName: name,
              providerExecuted: false,
              ...labels,
            },
          ];
        }
        const chunk = this.#show({ id, name, input });
        if (type === "provider-call") this.#calls.set(id, { isProviders: true });
        return [chunk];
      }
      if (one.type !== "provider-result") return [one];
      // Skip a tool call that belongs to an earlier UI message, because a stream can change only the current message.
      if (!this.#labels.has(one.id)) return [];
      this.#calls.delete(one.id);
      return [this.#output(one.id, resultOf(one))];
    });
  }

  #show({ id, name, input }: ConversationCall, waiting?: { waitingFor: "staff" }): UiChunk {
    this.#calls.set(id, { input: input ?? null });
    const labels = this.#labels.get(id);
    const call = { ...ofCall(id), toolName: name, input: input ?? null, ...labels };
    const marked = waiting && { toolMetadata: { ...labels?.toolMetadata, ...waiting } };
    return { type: "tool-input-available", ...call, ...marked };
  }

  /** Builds a call's output chunk. Version 5 of `ai` finds the part of a dynamic tool only if the chunk says `dynamic`. */
  #output(id: string, result: Result, more?: Pick<OfCall, "toolMetadata">): UiChunk {
    const call = {
      ...ofCall(id),
      ...(this.#labels.get(id)?.dynamic && { dynamic: true as const }),
      ...more,
    };
    return "output" in result
      ? { type: "tool-output-available", ...call, ...result }
      : { type: "tool-output-error", ...call, ...result };
  }

  #question({ id, call, answerer, reason }: EventOf<"question">): UiChunk[] {
    // An approval request from a content check has no tool call to show, and gets no result. A separate reply informs the user.
    if (call.id === id) return [];
    const waiting = answerer === "user" ? undefined : ({ waitingFor: "staff" } as const);
    const isShown = isDeepStrictEqual(this.#calls.get(call.id)?.input, call.input ?? null);
    const chunks = isShown && !waiting ? [] : [this.#show(call, waiting)];
    this.#calls.set(call.id, { question: id, answerer });
    if (answerer !== "user") return chunks;
    this.#asksUser = true;
    return [
      ...chunks,
      {
        type: "tool-approval-request",
        toolCallId: call.id,
        approvalId: id,
        ...(reason && { reason }),
      },
    ];
  }

  /** Hands a call to the page. A replay marks the questions that have their answer, so that the page does not run their calls again. */
  #request({ id, call, isAnswered }: EventOf<"question"> & { isAnswered?: true }): UiChunk[] {
    const shown = this.#show(call);
    this.#calls.set(call.id, { question: id });
    this.#asksUser = true;
    return [{ ...shown, providerExecuted: isAnswered ?? false } as UiChunk];
  }

  #answer({ id, approved, reason }: EventOf<"answer">): UiChunk[] {
    const open = [...this.#calls.values()].find(({ question }) => question === id);
    // Version 6 of `ai` rejects this chunk, so a client that shows the response does not get it.
    if (open?.answerer !== "user" || open.approved === approved) return [];
    open.approved = approved;
    const response = { approvalId: id, approved, ...(reason && { reason }) };
    return [{ type: "tool-approval-response", ...response }];
  }

  #progress({ call, value, from }: EventOf<"progress">): UiChunk[] {
    if (!this.#calls.has(call)) return [];
    const output = from ? { from, ...(value as object) } : (value ?? null);
    return [this.#output(call, { output, preliminary: true })];
  }

  #data({ call, part, preceding = [] }: EventOf<"data">): UiChunk[] {
    const live = this.#live.get(call) ?? new Map<string, string>();
    this.#live.set(call, live);
    // A tool that runs again after a crash writes its sources again.
    const others = preceding.filter((one) => !live.has(partKey(one)));
    for (const one of part.transient ? others : [...others, part])
      live.set(partKey(one), JSON.stringify(one));
    return [...others, part];
  }

  /** The parts that a tool has written, except those that the page got while the tool ran. */
  #written({ call, written = [] }: EventOf<"tool-result">): UiChunk[] {
    const live = this.#live.get(call.id);
    this.#live.delete(call.id);
    this.#keep([...written]);
    return written.filter((one) => live?.get(partKey(one)) !== JSON.stringify(one));
  }

  #result({ call, output, failed, approval }: EventOf<"tool-result">): UiChunk[] {
    const open = this.#calls.get(call.id);
    // Skip a tool call that belongs to an earlier UI message, because a stream can change only the current message.
    if (open === undefined) return [];
    const decided = approval?.isAutomatic ? this.#automatic(call.id, approval) : [];
    return [...decided, ...this.#close(call.id, resultOf({ output, failed }))];
  }

  /** The request and the response with which the AI SDK shows a decision of `toolApproval`. */
  #automatic(
    toolCallId: string,
    { id: approvalId, approved, reason }: NonNullable<EventOf<"tool-result">["approval"]>,
  ): UiChunk[] {
    const { held } = this.#calls.get(toolCallId)!;
    const input = held ? [this.#show(held)] : [];
    this.#calls.set(toolCallId, { approved });
    return this.#keep([
      ...input,
      { type: "tool-approval-request", toolCallId, approvalId, isAutomatic: true },
      { type: "tool-approval-response", approvalId, approved, ...(reason && { reason }) },
    ]);
  }

  #close(id: string, result: Result): UiChunk[] {
    const { answerer, approved, held } = this.#calls.get(id)!;
    const input = held ? [this.#show(held)] : [];
    this.#calls.delete(id);
    if (approved === false) return this.#keep([{ type: "tool-output-denied", toolCallId: id }]);
    const toolMetadata = this.#labels.get(id)?.toolMetadata ?? {};
    return this.#keep([
      ...input,
      this.#output(id, result, answerer === "staff" ? { toolMetadata } : {}),
    ]);
  }

  #end({ status, inputs, error, leftOut }: EventOf<"turn-end">): UiChunk[] {
    // Some of a provider's tools report no result.
    for (const [id, { isProviders }] of this.#calls)
      if (isProviders && status === "completed") this.#calls.delete(id);
    const chunks = [...this.#calls]
      .filter(([, { question }]) => question === undefined || inputs.includes(question))
      .flatMap(([id]) => this.#close(id, { errorText: NO_RESULT }));
    if (this.#step) chunks.push({ type: "finish-step" });
    this.#step = undefined;
    this.#asksUser = false;
    this.#parts = new UiParts();
    // A turn completes without a reply if another call still waits for the user.
    const [reason, errorText] = [this.#lastReason ?? "tool-calls", error?.message];
    this.#lastReason = undefined;
    const isKnown = status !== "stopped" && status !== "replaced" && REASONS.has(reason);
    this.finishReason = error ? "error" : isKnown ? reason : "other";
    const messageMetadata = {
      status,
      ...(leftOut && { leftOut }),
      ...(CUT_OFF.has(reason) && { finishReason: reason }),
      ...(errorText && { error: errorText }),
    };
    chunks.push({ type: "message-metadata", messageMetadata });
    if (errorText !== undefined) chunks.push({ type: "error", errorText });
    return chunks;
  }
}

/** Marks a continued message as running. The message would otherwise keep its last turn's status, and count as complete. */
function runsAgain({ turn, continues }: EventOf<"turn-start">): UiChunk[] {
  return continues
    ? [{ type: "message-metadata", messageMetadata: { status: "running", turn } }]
    : [];
}

/** The metadata chunk that names the speaker. `useChat` merges the chunk into the message's existing metadata. */
function speakerChunk(speaker: string): UiChunk {
  return { type: "message-metadata", messageMetadata: { speaker } };
}

/** Identifies a data part by its type and id, and any other part by its content. */
function partKey(part: WrittenPart): string {
  return JSON.stringify("id" in part ? [part.type, part.id] : part);
}

function resultOf({ output, failed }: { output: unknown; failed?: true | undefined }): Result {
  if (!failed) return { output: output ?? null };
  return { errorText: typeof output === "string" ? output : JSON.stringify(output ?? null) };
}

function ofCall(toolCallId: string): OfCall {
  return { toolCallId, providerExecuted: true };
}
