import type {
  LanguageModelV4Citation,
  LanguageModelV4Content,
  LanguageModelV4File,
  LanguageModelV4Source,
  LanguageModelV4StreamPart,
} from "@ai-sdk/provider";
import {
  PartList,
  parseKeepingDigits,
  type PartPiece,
  type ReplyPart,
  type SourcePart,
} from "@plexus/core";
import type { PartsWanted } from "../../base/model.ts";

const NONE: readonly PartPiece[] = [];

/** Reads the parts of one answer from the AI SDK's stream. It copies no `providerMetadata`, which holds signatures. */
export class PartReader {
  readonly #list = new PartList();
  readonly #wanted: PartsWanted;
  readonly #reasoning = new Set<string>();
  /** Text start and end markers are held until another piece follows, so that a plain text answer yields no pieces at all. */
  #held: PartPiece[] = [];
  /** The id of the text part that is currently open. */
  #text: string | undefined;

  constructor(wanted: PartsWanted) {
    this.#wanted = wanted;
  }

  /** Reads an answer that was not streamed. */
  static of(content: readonly LanguageModelV4Content[], wanted: PartsWanted): PartReader {
    const reader = new PartReader(wanted);
    for (const [index, part] of content.entries()) {
      const id = String(index);
      if (part.type === "text") {
        reader.read({ type: "text-delta", id, delta: part.text });
        reader.read({ type: "text-end", id, ...(part.citations && { citations: part.citations }) });
      } else if (part.type === "reasoning")
        reader.read({ type: "reasoning-delta", id, delta: part.text });
      else reader.read(part);
    }
    return reader;
  }

  /** @param cited the URLs that the answer cites, including those in fields that the SDK does not read */
  parts(cited: readonly string[]): ReplyPart[] {
    const { parts } = this.#list;
    const known = new Set(parts.map((part) => part.type === "source-url" && part.url));
    const others = cited.flatMap((url, index): SourcePart[] =>
      known.has(url) ? [] : [{ type: "source-url", sourceId: String(index + 1), url }],
    );
    return [...parts, ...others];
  }

  /** Converts one AI SDK stream part to the non-text events that clients get. They are delivered before the part's text. */
  read(part: LanguageModelV4StreamPart): readonly PartPiece[] {
    if (part.type === "text-delta") {
      if (part.delta === "") return NONE;
      if (part.id !== this.#text) this.#beginText(part.id);
      this.#list.addText(part.delta.length);
      if (this.#held.length === 0) return NONE;
      if (this.#held.at(-1)!.type === "text-start") this.#held.pop();
      return this.#held.splice(0);
    }
    if (part.type === "text-start") this.#beginText(part.id);
    else if (part.type === "text-end" && part.id === this.#text) this.#endText(part.citations);
    else if (part.type === "tool-call" && !part.providerExecuted)
      this.#list.addCall(part.toolCallId);
    const pieces = this.#piecesOf(part);
    for (const piece of pieces) this.#list.add(piece);
    return pieces.length === 0 ? NONE : [...this.#held.splice(0), ...pieces];
  }

  #beginText(id: string): void {
    if (this.#text !== undefined) this.#endText();
    this.#text = id;
    this.#hold({ type: "text-start" });
  }

  #endText(cited?: readonly LanguageModelV4Citation[]): void {
    const citations = cited?.map((citation) => {
      const { providerMetadata: _, ...source } = citation.source;
      return Object.assign({}, citation, { source });
    });
    this.#text = undefined;
    // Some models open and close a text before a tool call without writing anything. Drop it, unless clients have seen its start.
    if (!citations && this.#held.at(-1)?.type === "text-start") {
      this.#held.pop();
      return this.#list.dropText();
    }
    this.#hold({ type: "text-end", ...(citations && { citations }) });
  }

  #hold(piece: PartPiece): void {
    this.#list.add(piece);
    this.#held.push(piece);
  }

  #piecesOf(part: LanguageModelV4StreamPart): readonly PartPiece[] {
    if (!this.#wanted.reasoning && part.type.startsWith("reasoning")) return NONE;
    switch (part.type) {
      case "reasoning-start":
      case "reasoning-delta": {
        const { id } = part;
        const start = this.#reasoning.has(id) ? [] : [{ type: "reasoning-start" as const, id }];
        this.#reasoning.add(id);
        const delta = part.type === "reasoning-delta" ? part.delta : "";
        return delta === "" ? start : [...start, { type: "reasoning-delta", id, delta }];
      }
      case "reasoning-end":
        return this.#reasoning.delete(part.id) ? [{ type: part.type, id: part.id }] : NONE;
      case "tool-input-start":
        return [{ type: part.type, id: part.id, name: part.toolName, ...dynamicOf(part) }];
      case "tool-input-delta":
        return part.delta === "" ? NONE : [{ type: part.type, id: part.id, delta: part.delta }];
      case "tool-call": {
        if (!part.providerExecuted) return NONE;
        const call = { id: part.toolCallId, name: part.toolName, input: parsedInput(part.input) };
        return [{ type: "provider-call", ...call, ...dynamicOf(part) }];
      }
      case "tool-result": {
        if (part.preliminary) return NONE;
        const result = { id: part.toolCallId, output: part.result };
        return [{ type: "provider-result", ...result, ...(part.isError && { failed: true }) }];
      }
      case "source":
        return [sourceOf(part)];
      case "file":
      case "reasoning-file":
        return [{ type: part.type, mediaType: part.mediaType, url: urlOf(part) }];
      default:
        return NONE;
    }
  }
}

/** Parses a tool's input. Invalid JSON stays a string, so that the tool's schema rejects it and the model sees the error. */
export function parsedInput(input: string): unknown {
  if (/^\s*(?:null\s*)?$/.test(input)) return {};
  try {
    return parseKeepingDigits(input);
  } catch {
    return input;
  }
}

function dynamicOf({ dynamic }: { readonly dynamic?: boolean }): { dynamic?: true } {
  return dynamic ? { dynamic } : {};
}

function sourceOf(source: LanguageModelV4Source): SourcePart {
  const { id: sourceId } = source;
  if (source.sourceType === "url") {
    const { url, title } = source;
    return { type: "source-url", sourceId, url, ...(typeof title === "string" && { title }) };
  }
  const { mediaType, title, filename } = source;
  return { type: "source-document", sourceId, mediaType, title, ...(filename && { filename }) };
}

function urlOf({ mediaType, data: file }: Pick<LanguageModelV4File, "mediaType" | "data">): string {
  if (file.type === "url") return String(file.url);
  const { data } = file;
  const base64 = typeof data === "string" ? data : Buffer.from(data).toString("base64");
  return `data:${mediaType};base64,${base64}`;
}
