import { MeshError, isTransient, onAbort, type DataPart, type VisibleEntry } from "@plexus/core";
import { onClose } from "@plexus/mesh";
import type { Recorded } from "@plexus/workflow";
import { extend } from "../log/protocol/draft-pieces.ts";
import {
  progressKey,
  type Frame,
  type ProgressFrame,
  type TextFrame,
} from "../log/protocol/frames.ts";
import { MAX_UNSENT_BYTES, PartQueue } from "./part-queue.ts";
import type { Cursor } from "./cursor.ts";
import type { ConversationEvent } from "./events.ts";
import { isLost, readAfter } from "./history.ts";
import type { Source } from "./source.ts";
import { readBusy } from "./busy.ts";

/** After this many ms without a live update from the owner, the client polls the store, because the last update may have been lost. */
const POLL_MS = { busy: 3_000, idle: 10_000 };
/** Timeout in ms for fetching the model's unfinished reply from the process that owns the conversation. */
const DRAFT_MS = 2_000;
/** Maximum number of live updates buffered for a slow client. On overflow the client drops them, and fetches their content. */
const MAX_BEHIND = 1_000;

/** Options for the start and the end of a reader's event stream. */
export interface Reading {
  /** Whether to read the store first. False if the frames received since the reader opened cover everything after the cursor. */
  readonly catchUp: boolean;
  /** Ends the stream once nothing runs or waits in the conversation. Default: the stream never ends by itself. */
  readonly untilIdle?: boolean | undefined;
  /** Called whenever the reader has yielded all that it has, including the owner's draft, and begins to wait. */
  readonly onCaughtUp?: (() => void) | undefined;
}

/** Reads a conversation from a position. Live events arrive as frames, and gaps are filled from the store and from the owner. */
export class Reader implements AsyncDisposable {
  readonly #source: Source;
  readonly #signal: AbortSignal;
  readonly #frames: Frame[] = [];
  /** The data parts of running tools. They have a queue of their own, because the store cannot make up for a transient one. */
  readonly #parts = new PartQueue<ProgressFrame>(2 * MAX_UNSENT_BYTES);
  #hasLostParts = false;
  /** How many stored data parts of each running call the reader has got. */
  readonly #partCounts = new Map<string, number>();
  /** The position of the last `turn-end` that was read. */
  #endedAt = 0;
  #subscription: { unsubscribe(): Promise<void> } | undefined;
  #wake: ((hasNews: boolean) => void) | undefined;
  /** Remove the listeners for the signal and for the closing of the mesh. */
  #unwatch: (() => void)[] = [];
  /** The local copy of the owner's draft, as far as it has been received. */
  #draft: { readonly number: number; text: string; readonly fragments: string[] } | undefined;
  /** The sequence number of the last progress update of each running tool call, for dropping duplicates. */
  readonly #progressed = new Map<string, number>();
  #busy = true;

  /**
   * @param signal ends the reading with its reason
   * @param outlines the text and files of users' messages may be left out, which saves fetching large ones
   */
  static async open(source: Source, signal: AbortSignal, outlines = false): Promise<Reader> {
    const reader = new Reader(source, signal);
    reader.#subscription = await source.listen((frame) => {
      if (reader.#frames.length >= MAX_BEHIND) reader.#frames.length = 0;
      const outline = outlines && "outline" in frame && frame.outline;
      if ("progress" in frame && frame.progress.slot)
        reader.#hasLostParts ||= !reader.#parts.add(frame);
      else reader.#frames.push(outline ? { ...frame, entries: outline } : frame);
      reader.#wake?.(true);
    });
    reader.#unwatch = [
      onAbort(signal, () => reader.#wake?.(true)),
      onClose(source.mesh, () => reader.#wake?.(false)),
    ];
    return reader;
  }
  /** The position at which the store last showed whether the conversation is busy. */
  #polled = 0;

  private constructor(source: Source, signal: AbortSignal) {
    this.#source = source;
    this.#signal = signal;
  }

  /** Yields the conversation's events after the cursor, through the client's event filter (`source.view`). */
  async *events(cursor: Cursor, reading: Reading): AsyncGenerator<ConversationEvent, void> {
    const { view } = this.#source;
    try {
      for await (const event of this.#events(cursor, reading)) {
        const shown = view.event(event);
        if (shown) yield shown;
      }
    } catch (error) {
      throw view.error(error);
    }
  }

  async *#events(
    cursor: Cursor,
    { catchUp, untilIdle, onCaughtUp }: Reading,
  ): AsyncGenerator<ConversationEvent, void> {
    if (catchUp) {
      yield* this.#poll(cursor, true);
      if (this.#busy) yield* this.#askForDraft(cursor);
    }
    for (;;) {
      if (untilIdle && !this.#busy) return;
      this.#signal.throwIfAborted();
      // A `yield*` would pause after the last part, and the wake-up of a part that arrived then would be lost.
      if (this.#parts.size > 0 || this.#hasLostParts)
        for (const event of this.#data(cursor, cursor.entry)) yield event;
      const frame = this.#frames.shift();
      // The connection may have moved to a restored broker since the store was last read.
      if (frame && !("text" in frame) && !(await this.#isChecked(cursor)))
        yield* this.#poll(cursor);
      if (frame === undefined) {
        onCaughtUp?.();
        if (!(await this.#arrival())) yield* this.#poll(cursor);
      } else if ("text" in frame) yield* this.#piece(cursor, frame);
      else if ("progress" in frame) yield* this.#progress(cursor, frame);
      else if (frame.position > cursor.entry) {
        if (frame.entries === undefined || frame.after > cursor.entry) yield* this.#poll(cursor);
        else {
          this.#busy = frame.busy;
          yield* this.#entries(cursor, frame.entries, frame.position);
        }
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#unwatch.splice(0).forEach((unwatch) => unwatch());
    await this.#subscription?.unsubscribe().catch(() => undefined); // the mesh may be closed
  }

  /** Waits for the next frame. Resolves to false after the polling interval, or when the mesh closes. */
  async #arrival(): Promise<boolean> {
    if (this.#source.mesh.closed) return false;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const timer = setTimeout(resolve, this.#busy ? POLL_MS.busy : POLL_MS.idle, false);
    this.#wake = resolve;
    try {
      return await promise;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Yields the stored events after the cursor. During a broker outage it yields nothing, and the reader waits. */
  async *#poll(cursor: Cursor, mayBeGone = !this.#busy): AsyncGenerator<ConversationEvent, void> {
    const { store, thread, mesh } = this.#source;
    if (mesh.closed) throw new MeshError("NOT_CONNECTED", "The mesh is closed.");
    try {
      yield* this.#rewindIfLost(cursor);
      const last = await store.summary(thread);
      const { position = 0, state = "over" } = last ?? {};
      // The conversation was pruned, so its positions restart at 0.
      if (last === undefined && cursor.entry > 0 && mayBeGone)
        yield* cursor.read({ event: { type: "deleted", id: "" }, position: 0, at: Date.now() });
      if (position > cursor.entry) {
        for await (const read of readAfter(this.#source, cursor.entry, position)) {
          yield* this.#entries(cursor, read.entries, read.position);
          this.#signal.throwIfAborted();
        }
        // More entries were stored during the read, so the state that was read first is outdated.
        if (cursor.entry > position) {
          yield* this.#poll(cursor);
          return;
        }
      }
      if (typeof state !== "object" || position !== this.#polled)
        this.#busy = await readBusy(this.#source, { state, position });
      this.#polled = position;
    } catch (error) {
      if (!isTransient(error)) throw error;
    }
  }

  #isChecked(cursor: Cursor): Promise<boolean> {
    return this.#source.store.restores().then(
      (restores) => restores === cursor.restores,
      () => false,
    );
  }

  /** If a restore has lost the cursor's position, yields a `deleted` event and resets the cursor to the beginning. */
  async *#rewindIfLost(cursor: Cursor): AsyncGenerator<ConversationEvent, void> {
    const restores = await this.#source.store.restores();
    if (restores === cursor.restores) return;
    const lost = await isLost(this.#source, cursor.stored, restores);
    cursor.restores = restores;
    if (!lost) return;
    this.#draft = undefined;
    const event = { type: "deleted", id: "", restored: true } as const;
    yield* cursor.read({ event, position: 0, at: Date.now() });
  }

  *#entries(cursor: Cursor, entries: readonly Recorded<VisibleEntry>[], position: number) {
    for (const recorded of entries) {
      if (recorded.position <= cursor.entry) continue;
      if (this.#parts.size > 0 || this.#hasLostParts)
        yield* this.#data(cursor, recorded.position - 1);
      if (recorded.event.type === "reply" || recorded.event.type === "turn-end")
        this.#draft = undefined;
      if (recorded.event.type === "turn-end") {
        this.#progressed.clear();
        this.#partCounts.clear();
        this.#endedAt = recorded.position;
      }
      yield* cursor.read(recorded, this.#source.view.parts);
    }
    cursor.entry = Math.max(cursor.entry, position);
  }

  async *#progress(cursor: Cursor, frame: ProgressFrame): AsyncGenerator<ConversationEvent, void> {
    const { position, progress } = frame;
    if (position > cursor.entry) yield* this.#poll(cursor);
    // Drop stale or duplicate progress: a client that has read past this update may already have the tool call's result.
    if (position !== cursor.entry || this.#isRepeated(frame)) return;
    yield { type: "progress", ...progress, position: cursor.position, at: Date.now() };
  }

  /** Yields the data parts that were sent before any entry after `upTo`. */
  *#data(cursor: Cursor, upTo: number): Generator<ConversationEvent, void> {
    if (this.#hasLostParts) {
      const text = "The reader is too slow for the parts that a tool writes, and has missed some.";
      if (this.#source.view.parts) throw new MeshError("STREAM_GAP", text);
      this.#source.mesh.log.warn({ assistant: this.#source.assistant }, text);
      this.#hasLostParts = false;
    }
    for (const frame of this.#parts.take(({ position }) => position <= upTo)) {
      const { call, value, preceding, index = -1 } = frame.progress;
      const part = value as DataPart;
      // A late value must not overwrite the last one, which the call's result may have brought.
      const isLate = frame.position < (part.transient ? this.#endedAt : cursor.entry);
      // A reader that has joined late skips a part until the owner's repetition, or the result, brings the earlier ones.
      const count = this.#partCounts.get(call) ?? 0;
      if (isLate || index > count || this.#isRepeated(frame)) continue;
      if (index === count) this.#partCounts.set(call, count + 1);
      const place = { position: cursor.position, at: Date.now() };
      yield { type: "data", call, part, ...(preceding && { preceding }), ...place };
    }
  }

  #isRepeated({ number, progress }: ProgressFrame): boolean {
    const key = progressKey(progress);
    const last = this.#progressed.get(key);
    this.#progressed.set(key, number);
    return last === number;
  }

  async *#piece(cursor: Cursor, frame: TextFrame): AsyncGenerator<ConversationEvent, void> {
    if (frame.position > cursor.entry) yield* this.#poll(cursor);
    // The frame is stale: its reply was already read, or its host no longer owns the conversation.
    if (frame.position !== cursor.entry) return;
    if (frame.offset === 0 && this.#draft?.number !== frame.draft) {
      this.#draft = { number: frame.draft, text: "", fragments: [] };
    }
    const draft = this.#draft;
    const more = this.#source.view.parts && frame.more;
    const follows = draft?.number === frame.draft && frame.offset <= draft.text.length;
    if (!follows || (more && !extend(draft.fragments, more))) {
      yield* this.#askForDraft(cursor);
      return;
    }
    draft.text += frame.text.slice(draft.text.length - frame.offset);
    yield* cursor.grown(draft);
  }

  /** Fetches the draft from the owner. On failure the next text frame triggers a retry, and the stored reply has the whole text anyway. */
  async *#askForDraft(cursor: Cursor): AsyncGenerator<ConversationEvent, void> {
    const options = { timeout: DRAFT_MS, signal: this.#signal };
    const { parts } = this.#source.view;
    const response = await this.#source
      .sendCommand("draft", parts ? { parts } : null, options)
      .catch(() => null);
    if (response === null) {
      // Drop the buffered text updates, because each would trigger another request for the unfinished reply.
      this.#frames.splice(0, Infinity, ...this.#frames.filter((one) => !("text" in one)));
      return;
    }
    if (response.position > cursor.entry) yield* this.#poll(cursor);
    if (response.position !== cursor.entry) return;
    this.#draft = {
      number: response.number,
      text: response.text,
      fragments: [...(response.fragments ?? [])],
    };
    yield* cursor.grown(this.#draft);
  }
}
