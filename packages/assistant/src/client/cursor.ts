import {
  MeshError,
  numberAt,
  positionOf,
  quote,
  type Restore,
  type VisibleEntry,
} from "@plexus/core";
import type { Recorded } from "@plexus/workflow";
import type { Draft } from "../log/protocol/commands.ts";
import { piecesIn } from "../log/protocol/draft-pieces.ts";
import type { ConversationEvent } from "./events.ts";

const POSITION = /^(\d{1,15})(?:\.([1-9]\d{0,9})\.([\da-z]{1,7}))?$/;
/**
 * Stands in a resume position for the seen text's length and hash, once non-text parts were streamed. It matches no text, so a resumed
 * stream first retracts the unfinished reply.
 */
const WITH_PARTS = "1.zzzzzzz";
const FNV_BASIS = 0x81_1c_9d_c5;
const FNV_PRIME = 0x01_00_01_93;

/**
 * A reader's position: the last entry read, and how much of the reply in progress the reader has seen. A position holds the length and a
 * hash of the seen text, so any process can tell whether a draft or a reply continues that text, even if another host regenerated it.
 */
export class Cursor {
  /** The position of the last entry that was read. */
  entry: number;
  /** The backup restores of the conversation's stream. The reader sets this after checking that no restore has lost its position. */
  restores: readonly Restore[] | undefined;
  /** The log position that was passed to the constructor. `entry` starts from this value and then advances. */
  readonly #given: number;
  #length: number;
  #hash: number;
  /** The text of the unfinished reply that the client has received. Undefined while only the text's hash is known. */
  #seen: string | undefined;
  /** The draft (unfinished reply) that was already checked to begin with the text that the client has received. */
  #agreeing: object | undefined;
  /** Progress through the non-text parts of an unfinished reply: the reply's draft number, and the index of the next fragment to read. */
  #parts: { readonly draft: number | undefined; readonly next: number } | undefined;

  /** Throws `INVALID_INPUT` for a malformed position. */
  constructor(position = "0") {
    const [, entry, length = "0", hash] =
      (typeof position === "string" && POSITION.exec(position)) || [];
    if (entry === undefined) {
      const text = `${quote(position)} is not a position in a conversation. Take the position of an event, or "0" for the beginning.`;
      throw new MeshError("INVALID_INPUT", text);
    }
    this.#given = Number(entry);
    this.entry = numberAt(this.#given);
    this.#length = Number(length);
    this.#hash = hash === undefined ? FNV_BASIS : Number.parseInt(hash, 36);
    this.#seen = hash === undefined ? "" : undefined;
  }

  /** The log position of the last stored entry that was read, ignoring any progress within an unfinished reply. */
  get stored(): number {
    if (this.restores) return positionOf(this.entry, this.restores);
    return this.entry === numberAt(this.#given) ? this.#given : this.entry;
  }

  get position(): string {
    if (this.#parts) return `${this.stored}.${WITH_PARTS}`;
    if (this.#length === 0) return String(this.stored);
    return `${this.stored}.${this.#length}.${this.#hash.toString(36)}`;
  }

  /** Yields the events of a stored entry. For a reply, the unseen text comes first, unless the reader takes it from the reply's parts. */
  *read(
    { event, position, at }: Recorded<VisibleEntry>,
    readsParts = false,
  ): Generator<ConversationEvent> {
    if (event.type === "reply") {
      if (!this.#isContinuedBy(event.text)) yield this.#retract(at);
      if (!readsParts || !event.parts) yield* this.#rest(event.text, at);
      this.#reset();
    } else if ((event.type === "turn-end" || event.type === "deleted") && this.#hasSeen) {
      yield this.#retract(at);
    }
    this.entry = position;
    const stored = String(positionOf(position, this.restores ?? [], { at }));
    yield { ...event, position: this.#hasSeen ? this.position : stored, at };
  }

  /** Yields the new events of an unfinished reply. A retried reply yields nothing while it only repeats text that the client has. */
  *grown(draft: Pick<Draft, "text"> & Partial<Draft>): Generator<ConversationEvent> {
    const at = Date.now();
    if (this.#parts && this.#parts.draft !== draft.number) yield this.#retract(at);
    if (draft.fragments?.length) yield* this.#pieces(draft, draft.fragments, at);
    // Hold back the first half of a surrogate pair until the second half arrives.
    const text = /[\uD800-\uDBFF]/.test(draft.text.slice(-1))
      ? draft.text.slice(0, -1)
      : draft.text;
    if (this.#agreeing !== draft) {
      if (text.length < this.#length && this.#seen?.startsWith(text) !== false) return;
      if (!this.#isContinuedBy(text)) yield this.#retract(at);
      this.#agreeing = draft;
    }
    yield* this.#rest(text, at);
  }

  get #hasSeen(): boolean {
    return this.#length > 0 || this.#parts !== undefined;
  }

  /** Yields the new non-text pieces of a draft, each after the text that precedes it. */
  *#pieces(
    draft: Pick<Draft, "text"> & Partial<Draft>,
    fragments: readonly string[],
    at: number,
  ): Generator<ConversationEvent> {
    for (const [[length, piece], next] of piecesIn(fragments, this.#parts?.next)) {
      if (length > draft.text.length) return;
      if (this.#parts === undefined && !this.#isContinuedBy(draft.text.slice(0, length)))
        yield this.#retract(at);
      if (length > this.#length) yield* this.#rest(draft.text.slice(0, length), at);
      this.#parts = { draft: draft.number, next };
      yield { type: "part", piece, position: this.position, at };
    }
  }

  #isContinuedBy(text: string): boolean {
    if (this.#seen !== undefined) return text.startsWith(this.#seen);
    return text.length >= this.#length && hashOf(text.slice(0, this.#length)) === this.#hash;
  }

  *#rest(whole: string, at: number): Generator<ConversationEvent> {
    const text = whole.slice(this.#length);
    if (text === "") return;
    this.#hash = hashOf(text, this.#hash);
    this.#length = whole.length;
    this.#seen = whole;
    yield { type: "text", text, position: this.position, at };
  }

  #retract(at: number): ConversationEvent {
    this.#reset();
    return { type: "retract", position: this.position, at };
  }

  #reset(): void {
    this.#length = 0;
    this.#hash = FNV_BASIS;
    this.#seen = "";
    this.#agreeing = this.#parts = undefined;
  }
}

/** FNV-1a over UTF-16 code units, which can be continued piece by piece. */
function hashOf(text: string, from = FNV_BASIS): number {
  let hash = from;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), FNV_PRIME);
  return hash >>> 0;
}
