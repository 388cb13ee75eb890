import type { PartPiece, ReplyEntry, ReplyPart, SourcePart, ToolLabels } from "@plexus/core";
import { plainParts } from "../log/protocol/draft-pieces.ts";

/** The chunks of the AI SDK's UI message stream for the parts of a reply, other than finished calls and their results. */
export type PartChunk =
  | { type: "text-start" | "reasoning-start" | "reasoning-end"; id: string }
  | { type: "text-end"; id: string; citations?: readonly object[] }
  | { type: "text-delta" | "reasoning-delta"; id: string; delta: string }
  | ({
      type: "tool-input-start";
      toolCallId: string;
      toolName: string;
      providerExecuted: boolean;
    } & ToolLabels)
  | { type: "tool-input-delta"; toolCallId: string; inputTextDelta: string }
  | SourcePart
  | Extract<ReplyPart, { type: "file" | "reasoning-file" | `data-${string}` }>;

/** A finished call, or the result of a call that the provider has run. The caller makes their chunks, since they outlast the reply. */
export type ToolPart =
  | ({
      readonly type: "call";
      readonly id: string;
      readonly name: string;
      readonly input: unknown;
    } & ToolLabels)
  | Extract<ReplyPart, { type: "provider-call" | "provider-result" }>;

export type Made = PartChunk | ToolPart;

/** One part of the streaming reply, such as a text or reasoning block, as far as the browser has received it. */
interface ShownPart {
  /** Matches a part of a draft with the corresponding part of the stored reply. */
  readonly key: string;
  /** The id that this part has in the UI stream's chunks. */
  readonly id: string;
  text: string;
  isOpen: boolean;
}

/** Tracks the parts that a page has of the reply that is being written, and completes them when the reply is stored. */
export class UiParts {
  #shown: ShownPart[] = [];
  readonly #open = new Map<string, ShownPart>();
  #texts = 0;
  /** How often each reasoning id has occurred in the stored replies and in the unfinished one. Providers reuse ids in each step. */
  readonly #uses = { stored: new Map<string, number>(), draft: new Map<string, number>() };

  /** Discards the tracked parts of the unfinished reply. */
  clear(): void {
    this.#shown = [];
    this.#open.clear();
    this.#uses.draft.clear();
  }

  text(delta: string): Made[] {
    const start = this.#open.has("text") ? [] : this.piece({ type: "text-start" });
    const part = this.#open.get("text")!;
    part.text += delta;
    return [...start, { type: "text-delta", id: part.id, delta }];
  }

  piece(piece: PartPiece): Made[] {
    switch (piece.type) {
      case "text-start":
        return [{ type: piece.type, id: this.#begin("text", `text-${++this.#texts}`).id }];
      case "text-end":
        return this.#end("text").map(({ id }) => Object.assign({}, piece, { id }));
      case "reasoning-start":
        return [
          { ...piece, id: this.#begin(`reasoning ${piece.id}`, this.#idFor(piece.id, "draft")).id },
        ];
      case "reasoning-delta": {
        const part = this.#open.get(`reasoning ${piece.id}`);
        if (part) part.text += piece.delta;
        return part ? [{ ...piece, id: part.id }] : [];
      }
      case "reasoning-end":
        return this.#end(`reasoning ${piece.id}`).map(({ id }) => Object.assign({}, piece, { id }));
      case "tool-input-start": {
        const { id, name, providerExecuted = true, ...labelled } = piece;
        this.#begin(callKey(piece), id);
        return [{ ...labelled, toolCallId: id, toolName: name, providerExecuted }];
      }
      case "tool-input-delta":
        return [{ type: piece.type, toolCallId: piece.id, inputTextDelta: piece.delta }];
      case "provider-call":
        if (!this.#open.has(callKey(piece))) this.#begin(callKey(piece), piece.id);
        this.#end(callKey(piece));
        return [piece];
      default:
        this.#shown.push({ key: JSON.stringify(piece), id: "", text: "", isOpen: false });
        return [piece];
    }
  }

  /** Converts a stored reply. `all` has every chunk. `rest` has only those that the page lacks, or is undefined if the draft differs. */
  reply(reply: Pick<ReplyEntry, "text" | "toolCalls" | "parts">): {
    all: Made[];
    rest: Made[] | undefined;
  } {
    const [shown, parts] = [this.#shown, resolved(reply)];
    this.clear();
    const all: Made[] = [];
    const rest: Made[] = [];
    const keys = new Set(shown.map(({ key }) => key));
    let [fits, next] = [true, 0];
    for (const part of parts) {
      // A call that was not streamed goes after the parts that the page has. Pages before version 7 of `ai` cannot reset a step.
      const seen = part.type === "call" && !keys.has(keyOf(part)) ? undefined : shown[next++];
      const text = "text" in part ? part.text : "";
      const begins = seen?.isOpen ? text.startsWith(seen.text) : text === seen?.text;
      if (seen) fits &&= seen.key === keyOf(part) && begins;
      const chunks = this.#chunksOf(part, seen);
      all.push(...chunks(undefined));
      if (seen?.isOpen !== false) rest.push(...chunks(seen?.text.length));
    }
    return { all, rest: fits && next >= shown.length ? rest : undefined };
  }

  /** Returns a function that builds a part's chunks: all of them, or only those after the text that the page has. */
  #chunksOf(part: Resolved, seen: ShownPart | undefined): (from: number | undefined) => Made[] {
    if (part.type !== "text" && part.type !== "reasoning") return () => [part];
    const { type, text } = part;
    const id =
      part.type === "reasoning"
        ? this.#idFor(part.id, "stored")
        : seen?.key === "text"
          ? seen.id
          : `text-${++this.#texts}`;
    const cited = part.type === "text" && part.citations && { citations: part.citations };
    return (from) => [
      ...(from === undefined ? [{ type: `${type}-start` as const, id }] : []),
      ...(text.length > (from ?? 0)
        ? [{ type: `${type}-delta` as const, id, delta: text.slice(from) }]
        : []),
      { type: `${type}-end`, id, ...cited },
    ];
  }

  /** An id that no other reasoning of the message has. */
  #idFor(given: string, of: "stored" | "draft"): string {
    const { stored, draft } = this.#uses;
    const earlier = (stored.get(given) ?? 0) + (draft.get(given) ?? 0);
    this.#uses[of].set(given, (this.#uses[of].get(given) ?? 0) + 1);
    return earlier === 0 ? given : `${given}~${earlier}`;
  }

  #begin(key: string, id: string): ShownPart {
    const part = { key, id, text: "", isOpen: true };
    this.#shown.push(part);
    this.#open.set(key, part);
    return part;
  }

  #end(key: string): ShownPart[] {
    const part = this.#open.get(key);
    if (part === undefined) return [];
    part.isOpen = false;
    this.#open.delete(key);
    return [part];
  }
}

/** A part of a reply, with its text or its call filled in. */
type Resolved =
  | { readonly type: "text"; readonly text: string; readonly citations?: readonly object[] }
  | ToolPart
  | Exclude<ReplyPart, { type: "text" | "call" }>;

function resolved({
  text,
  toolCalls,
  parts = plainParts(text, toolCalls),
}: Pick<ReplyEntry, "text" | "toolCalls" | "parts">): Resolved[] {
  let at = 0;
  return parts.map((part): Resolved => {
    if (part.type === "text") return { ...part, text: text.slice(at, (at += part.length)) };
    if (part.type !== "call") return part;
    const { index, ...labels } = part;
    const { id, name, input } = toolCalls[index]!;
    return { ...labels, id, name, input };
  });
}

function keyOf(part: Resolved): string {
  if (part.type === "text") return "text";
  if (part.type === "reasoning") return `reasoning ${part.id}`;
  return "name" in part ? callKey(part) : JSON.stringify(part);
}

function callKey({ id, name }: { readonly id: string; readonly name: string }): string {
  return `call ${name} ${id}`;
}
