/* The parts of a model's reply. They are stored as they are, so fields and types may be added, but never changed. */

/** A page or a document that a model has used. */
export type SourcePart =
  | {
      readonly type: "source-url";
      readonly sourceId: string;
      readonly url: string;
      readonly title?: string;
    }
  | {
      readonly type: "source-document";
      readonly sourceId: string;
      readonly mediaType: string;
      readonly title: string;
      readonly filename?: string;
    };

/** The display fields of an AI SDK tool, which the chat UI receives with each call of that tool. */
export interface ToolLabels {
  readonly title?: string;
  readonly toolMetadata?: Readonly<Record<string, unknown>>;
  readonly dynamic?: true;
}

/** A part of a model's reply that is not streamed. The `url` of a file is a data URL, unless the provider keeps the file. */
type WholePart =
  | SourcePart
  | { readonly type: "file" | "reasoning-file"; readonly mediaType: string; readonly url: string }
  | ({
      readonly type: "provider-call";
      readonly id: string;
      readonly name: string;
      readonly input: unknown;
    } & ToolLabels)
  | {
      readonly type: "provider-result";
      readonly id: string;
      readonly output: unknown;
      readonly failed?: true;
      /** @internal In a streamed piece: the tool's name, if the writing assistant shows its output. */
      readonly tool?: string;
    };

/**
 * One part of a reply. A `text` stands for the next `length` UTF-16 code units of the reply's `text`, and a `call` for the item of its
 * `toolCalls` at `index`. A `provider-call` has run at the provider.
 */
export type ReplyPart =
  | { readonly type: "text"; readonly length: number; readonly citations?: readonly object[] }
  | { readonly type: "reasoning"; readonly id: string; readonly text: string }
  | ({ readonly type: "call"; readonly index: number } & ToolLabels)
  /** Only an imported reply has data parts. */
  | { readonly type: `data-${string}`; readonly id?: string; readonly data: unknown }
  | WholePart;

/** A streamed piece of a reply, other than a text delta. A text delta extends the open text part, or starts a new one. */
export type PartPiece =
  | { readonly type: "text-start" }
  | { readonly type: "text-end"; readonly citations?: readonly object[] }
  | { readonly type: "reasoning-start" | "reasoning-end"; readonly id: string }
  | { readonly type: "reasoning-delta"; readonly id: string; readonly delta: string }
  | ({
      readonly type: "tool-input-start";
      readonly id: string;
      readonly name: string;
      /** Set if the user or the page answers the call. */
      readonly providerExecuted?: false;
    } & ToolLabels)
  | { readonly type: "tool-input-delta"; readonly id: string; readonly delta: string }
  | WholePart;

/** @internal Assembles the streamed pieces of one reply into its parts. */
export class PartList {
  /** `undefined` is a placeholder for a tool call whose input is still streaming, or for a dropped text. */
  readonly #parts: (ReplyPart | undefined)[] = [];
  readonly #reasonings = new Map<string, { text: string }>();
  /** The index in `#parts` of each unfinished call, by call id. */
  readonly #inputs = new Map<string, number>();
  #text: { type: "text"; length: number; citations?: readonly object[] } | undefined;
  #calls = 0;

  /** The parts so far, without unfinished calls. */
  get parts(): ReplyPart[] {
    return this.#parts.filter((part) => part !== undefined);
  }

  addText(length: number): void {
    if (this.#text === undefined) this.#parts.push((this.#text = { type: "text", length: 0 }));
    this.#text.length += length;
  }

  /** Removes the open text part. */
  dropText(): void {
    if (this.#text) this.#parts[this.#parts.lastIndexOf(this.#text)] = undefined;
    this.#text = undefined;
  }

  /** Appends a part that refers to the reply's next tool call. */
  addCall(id: string): void {
    this.#finish(id, { type: "call", index: this.#calls++ });
  }

  add(piece: PartPiece): void {
    switch (piece.type) {
      case "text-start":
        return this.addText(0);
      case "text-end":
        if (this.#text && piece.citations) this.#text.citations = piece.citations;
        return void (this.#text = undefined);
      case "reasoning-start": {
        const part = { type: "reasoning" as const, id: piece.id, text: "" };
        this.#reasonings.set(piece.id, part);
        return void this.#parts.push(part);
      }
      case "reasoning-delta":
        return void (this.#reasonings.get(piece.id)!.text += piece.delta);
      case "tool-input-start":
        return void this.#inputs.set(piece.id, this.#parts.push(undefined) - 1);
      case "reasoning-end":
      case "tool-input-delta":
        return;
      case "provider-call":
        return this.#finish(piece.id, piece);
      default:
        this.#parts.push(piece);
    }
  }

  #finish(id: string, call: ReplyPart): void {
    this.#parts[this.#inputs.get(id) ?? this.#parts.length] = call;
    this.#inputs.delete(id);
  }
}
