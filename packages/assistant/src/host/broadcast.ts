import { randomInt } from "node:crypto";
import type { ConversationEntry, VisibleEntry } from "@plexus/core";
import type { Recorded } from "@plexus/workflow";
import type { Draft, DraftRest } from "../log/protocol/commands.ts";
import { addPiece, batchOf, extend, type DraftWriter } from "../log/protocol/draft-pieces.ts";
import { visible, type Frame } from "../log/protocol/frames.ts";
import { LiveProgress } from "./progress.ts";

/** Streamed text that arrives within this many ms of the last published update is batched into the next update. */
const GATHER_MS = 30;
/** Size limit of a live update. Clients fetch larger entries and longer text themselves. */
const MAX_FRAME_BYTES = 64 * 1024;

interface Unsent {
  readonly recorded: Recorded<ConversationEntry>;
  readonly bytes: number;
  readonly busy: boolean;
  /** True for an entry of an import or a fork. The observer does not get it, because its turn has not run here. */
  readonly isCopy: boolean;
}

interface LiveDraft {
  readonly number: number;
  text: string;
  unsent: string;
  readonly fragments: string[];
  sentFragments: number;
}

/** Observes each piece of text and each stored entry, for metrics. */
export interface BroadcastObserver {
  text(): void;
  stored(recorded: Recorded<ConversationEntry>): void;
}

/** Publishes one conversation's entries to its readers once they are stored, and streams the text that the model is writing. */
export class Broadcast {
  readonly progress = new LiveProgress((frame) => {
    if (!this.#closed) this.#publish({ position: this.#position, ...frame });
  });
  readonly #observer: BroadcastObserver | undefined;
  readonly #publish: (frame: Frame) => void;
  readonly #unsent: Unsent[] = [];
  /** The position of the last entry that was published. */
  #position: number;
  /** The counter that numbers streamed replies. It starts at random, so that the numbers differ from those of earlier owners. */
  #drafts = randomInt(2 ** 30);
  #draft: LiveDraft | undefined;
  #gathering: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(publish: (frame: Frame) => void, position: number, observer?: BroadcastObserver) {
    this.#observer = observer;
    this.#publish = publish;
    this.#position = position;
  }

  /** The model's output since its last reply, with the log position that this draft follows. */
  get draft(): (Draft & { readonly position: number }) | null {
    if (this.#draft === undefined) return null;
    const { number, text, fragments } = this.#draft;
    return { number, text, position: this.#position, ...(fragments.length > 0 && { fragments }) };
  }

  /** Starts streaming a new model reply, replacing any unfinished one. Returns a function that appends the next chunk. */
  beginDraft(): DraftWriter {
    const draft = this.#replaceDraft(++this.#drafts);
    return (piece) => {
      if (this.#draft !== draft) return;
      if (typeof piece !== "string") addPiece(draft.fragments, [draft.text.length, piece]);
      this.#extend(typeof piece === "string" ? piece : "");
    };
  }

  /** Appends the text, from `offset` on, of a draft that another process is writing. Returns the length of the local copy. */
  continueDraft({ number, offset, text, more }: DraftRest): number {
    const draft = this.#draft?.number === number ? this.#draft : this.#replaceDraft(number);
    if (more && !extend(draft.fragments, more)) return draft.text.length;
    if (offset <= draft.text.length) this.#extend(text.slice(draft.text.length - offset));
    return draft.text.length;
  }

  /** Queues an entry that is being stored, to be published by `stored`. */
  add(recorded: Recorded<ConversationEntry>, bytes: number, busy: boolean, isCopy = false): void {
    if (recorded.event.type === "tool-result") this.progress.end(recorded.event.call.id);
    if (recorded.event.type === "turn-end") this.progress.sendParts();
    this.#unsent.push({ recorded, bytes, busy, isCopy });
  }

  /** Publishes the queued entries up to `position`, which are now stored. */
  stored(position: number): void {
    const count = this.#unsent.findLastIndex(({ recorded }) => recorded.position <= position) + 1;
    if (count === 0 || this.#closed) return;
    const sent = this.#unsent.splice(0, count);
    for (const { recorded, isCopy } of sent) if (!isCopy) this.#observer?.stored(recorded);
    const after = this.#position;
    const { recorded: last, busy } = sent.at(-1)!;
    this.#position = last.position;
    const entries = sent.flatMap(({ recorded }) => visible(recorded));
    if (entries.some(({ event }) => ENDS_DRAFT.has(event.type))) this.#draft = undefined;
    for (const { event } of entries) {
      if (event.type === "turn-end" || event.type === "deleted") this.progress.clear();
    }
    const content = fitFrame(sent)
      ? { entries }
      : fitFrame(sent.filter(({ recorded }) => recorded.event.type !== "message")) && {
          outline: entries.map(outlined),
        };
    this.#publish({ after, position: this.#position, busy, ...content });
  }

  /** Stops publishing, because this process has released or lost the conversation. */
  close(): void {
    this.#closed = true;
    clearTimeout(this.#gathering);
    this.progress.clear();
  }

  /** The first piece of the new draft does not wait for the pause after the last frame of the old one. */
  #replaceDraft(number: number): LiveDraft {
    clearTimeout(this.#gathering);
    this.#gathering = undefined;
    return (this.#draft = emptyDraft(number));
  }

  #extend(piece: string): void {
    const draft = this.#draft!;
    if (piece !== "") this.#observer?.text();
    draft.text += piece;
    draft.unsent += piece;
    if (this.#gathering === undefined) this.#sendText();
  }

  #sendText(): void {
    const draft = this.#draft;
    this.#gathering = undefined;
    if (draft === undefined || this.#closed) return;
    const more = batchOf(draft.fragments, draft.sentFragments);
    if (!more?.list.length && draft.unsent === "") return;
    draft.sentFragments += more?.list.length ?? 0;
    const offset = draft.text.length - draft.unsent.length;
    // Hold the text back while non-text parts are unsent, so that clients get text and parts in order.
    const room = draft.sentFragments < draft.fragments.length ? 0 : MAX_FRAME_BYTES / 4;
    const text = draft.unsent.slice(0, room);
    draft.unsent = draft.unsent.slice(text.length);
    this.#publish({
      position: this.#position,
      draft: draft.number,
      offset,
      text,
      ...(more && { more }),
    });
    this.#gathering = setTimeout(() => this.#sendText(), GATHER_MS);
  }
}

function emptyDraft(number: number): LiveDraft {
  return { number, text: "", unsent: "", fragments: [], sentFragments: 0 };
}

function fitFrame(entries: readonly Unsent[]): boolean {
  return entries.reduce((sum, { bytes }) => sum + bytes, 0) <= MAX_FRAME_BYTES;
}

function outlined(recorded: Recorded<VisibleEntry>): Recorded<VisibleEntry> {
  if (recorded.event.type !== "message") return recorded;
  const { type, id, whileBusy } = recorded.event;
  return { ...recorded, event: { type, id, text: "", whileBusy } };
}

const ENDS_DRAFT = new Set(["reply", "turn-end", "deleted"]);
