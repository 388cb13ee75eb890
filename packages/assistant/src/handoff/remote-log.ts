import { AsyncLocalStorage } from "node:async_hooks";
import { randomInt } from "node:crypto";
import { MeshError, isTransient, retrying, sleep, type ConversationEntry } from "@plexus/core";
import type { Source } from "../client/source.ts";
import { readHostState } from "../files/fold.ts";
import type { EffectLog } from "../host/effects.ts";
import type {
  CheckRequest,
  CommandInput,
  Judgement,
  Relayed,
  TurnPart,
} from "../log/protocol/commands.ts";
import { addPiece, batchOf, type DraftWriter } from "../log/protocol/draft-pieces.ts";
import { progressKey, type Progress } from "../log/protocol/frames.ts";
import { PartQueue, queueIsFull } from "../client/part-queue.ts";
import { stamped, type Shown } from "../log/shown.ts";
import { apply, type ConversationState } from "../log/state.ts";

/** Streamed output that arrives within this many ms is batched into one command to the conversation's owner. */
const GATHER_MS = 20;
const RETRY_MS = 250;

/** True if a command has failed because no host has taken it. */
export function isUnreachable(error: unknown): boolean {
  return isTransient(error, "NO_AGENT", "AGENT_LOST", "OVERLOADED");
}

interface RemoteDraft {
  readonly number: number;
  text: string;
  sent: number;
  readonly fragments: string[];
  /** How many chunks of the reply's non-text parts the owner has received. */
  sentFragments: number;
}

/** The dependencies of a `RemoteLog`. */
interface Parts {
  /** The client through which the conversation's log is read and commands reach its owner. */
  readonly source: Source;
  readonly part: TurnPart & { readonly attempt: number };
  /** The `show` setting (the details that customers may see) of the assistant that took the hand-off. */
  readonly shown: Shown;
  /** Aborts the retries. */
  readonly signal: AbortSignal;
  /** Called after the owner's response is applied to the state. `current` is true if this attempt still executes the turn. */
  onRelayed(current: boolean): void;
}

/**
 * A speaker's proxy for the log of a conversation: a local copy of the state, and a relay to the owner. An entry changes the copy at once,
 * and the owner stores it. One command is in flight at a time, and is retried until an owner accepts it.
 */
export class RemoteLog implements EffectLog {
  readonly thread: { readonly signal: AbortSignal };
  readonly #parts: Parts;
  readonly #unsent: ConversationEntry[] = [];
  /** The newest unsent progress of each call. */
  readonly #progress = new Map<string, Progress>();
  readonly #written = new PartQueue();
  /** Runs a function outside the turn's context, so that a relay command counts towards no budget. */
  readonly #outsideTurn = AsyncLocalStorage.snapshot();
  #state: ConversationState | undefined;
  #position = 0;
  #draft: RemoteDraft | undefined;
  #gathering: NodeJS.Timeout | undefined;
  #last = Promise.resolve();
  /** The queued command that has not been sent yet. */
  #next: Promise<void> | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.thread = { signal: parts.signal };
  }

  get state(): ConversationState {
    return this.#state!;
  }

  /** Fences earlier attempts with the `attempt` entry, then reads everything that they recorded. */
  async open(attempt: ConversationEntry): Promise<void> {
    const { source, signal } = this.#parts;
    this.#unsent.push(attempt);
    await this.stored();
    // Poll until the stored log reaches the expected position: writes of an owner that has lost its partition arrive a little later.
    for (const wanted = this.#position; ; await sleep(RETRY_MS, signal)) {
      const stored = await source.store.read(source.thread);
      if ((stored.records.at(-1)?.position ?? stored.snapshot?.position ?? 0) < wanted) continue;
      this.#state = readHostState(stored);
      return;
    }
  }

  add<E extends ConversationEntry>(event: E): E {
    apply(this.state, { event, position: this.#position, at: Date.now() }, this.#position);
    if (event.type === "reply") this.#draft = undefined;
    this.#unsent.push(stamped(event, this.#parts.shown));
    return event;
  }

  /** Starts streaming a new model reply, replacing any unfinished one. Returns a function that appends the next chunk. */
  beginDraft(): DraftWriter {
    const number = randomInt(2 ** 30);
    const draft: RemoteDraft = { number, text: "", sent: 0, fragments: [], sentFragments: 0 };
    this.#draft = draft;
    return (piece) => {
      if (typeof piece === "string") draft.text += piece;
      else addPiece(draft.fragments, [draft.text.length, piece]);
      this.#gathering ??= setTimeout(() => this.flush(), GATHER_MS);
    };
  }

  /** Sends a call's progress with the next command. It is lost if the owner changes meanwhile. */
  progress(progress: Progress): void {
    if (!progress.slot) this.#progress.set(progressKey(progress), progress);
    else if (!this.#written.add({ progress })) throw queueIsFull();
    this.#gathering ??= setTimeout(() => this.flush(), GATHER_MS);
  }

  /** Syncs with the owner in the background. Callers that await {@link stored} get any failure. */
  flush(): void {
    this.stored().catch(() => undefined);
  }

  /** Resolves when the owner has stored all entries, and the turn is still this attempt's. After a failure it always rejects. */
  stored(): Promise<void> {
    const send = () => this.#outsideTurn(() => this.#send());
    return (this.#next ??= this.#last = this.#last.then(send));
  }

  async #send(): Promise<void> {
    clearTimeout(this.#gathering);
    this.#next = this.#gathering = undefined;
    const [entries, draft] = [this.#unsent.splice(0), this.#draft];
    const sent = draft?.sentFragments ?? 0;
    const more = draft && batchOf(draft.fragments, sent);
    // If some non-text parts do not fit this command, hold the text back, so that text and parts arrive in order.
    const isPartial = more && more.offset + more.list.length < draft.fragments.length;
    const rest = draft && {
      number: draft.number,
      offset: draft.sent,
      text: isPartial ? "" : draft.text.slice(draft.sent),
      more,
    };
    const response = await this.#relay(entries, rest);
    this.#position = response.position;
    if (this.#state) this.#takeIn(this.#state, response);
    this.#parts.onRelayed(response.current);
    if (!response.current) throw new MeshError("FENCED", "The turn has ended, or has moved.");
    if (draft === undefined) return;
    draft.sent = response.drafted;
    draft.sentFragments = response.fragments;
    // Send again if the owner lacks some of the unfinished reply. A new owner needs the reply from its beginning.
    if (isPartial || draft.sent < rest!.offset || draft.sentFragments < sent) this.flush();
  }

  /** Has the owner run its checks on a text. */
  async judge(
    check: CheckRequest,
    bounds: { signal: AbortSignal; timeout: number },
  ): Promise<Judgement> {
    const { source, part } = this.#parts;
    const { signal } = bounds;
    const ask = () => source.sendCommand("relay", { ...part, entries: [], check }, bounds);
    const { judgement } = await retrying(() => this.#outsideTurn(ask), {
      when: (error) => isUnreachable(error) && !signal.aborted,
      pause: RETRY_MS,
      signal,
    });
    if (judgement) return judgement;
    throw new MeshError(
      "AGENT_FAILED",
      `No check of ${source.assistant} has run, so nothing was let through.`,
    );
  }

  async #relay(
    entries: ConversationEntry[],
    draft: CommandInput<"relay">["draft"],
  ): Promise<Relayed> {
    const { source, part, signal } = this.#parts;
    const progress = [
      ...Array.from(this.#written.take(), (one) => one.progress),
      ...this.#progress.values(),
    ];
    this.#progress.clear();
    const input = { ...part, entries, draft, progress };
    return retrying(() => source.sendCommand("relay", input, { signal }), {
      when: (error) => isUnreachable(error) && !signal.aborted,
      pause: RETRY_MS,
      signal,
    });
  }

  #takeIn(state: ConversationState, { current, deletedAt, ending, steering }: Relayed): void {
    if ((deletedAt ?? 0) > (state.deletedAt ?? 0)) delete state.turn;
    if (!current || state.turn === undefined) return;
    if (ending) state.turn.ending = ending;
    const read = new Set(state.turn.steered.map(({ id }) => id));
    const answers = state.waiting.filter(({ type }) => type === "answer");
    state.waiting = [...answers, ...steering.filter(({ id }) => !read.has(id))];
  }
}
