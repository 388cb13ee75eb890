import {
  canceledError,
  fromWireError,
  onAbort,
  positionOf,
  currentWork,
  renewTimeouts,
  type Restore,
} from "@plexus/core";
import type { Taken } from "../log/protocol/commands.ts";
import { Cursor } from "./cursor.ts";
import type { ConversationEvent, EventOf } from "./events.ts";
import { Reader } from "./reader.ts";
import type { Source } from "./source.ts";

/** How a turn has ended: its `status`, the `text` of its last reply, the `questions` that it has left open, and its cost. */
export type TurnResult<Output = unknown> = EventOf<"turn-end"> & { readonly output?: Output };

/**
 * The response to a message. Iterate over it, once, for the events from the message to the end of the turn that answers it. The turn runs
 * whether or not you read the stream: leaving the loop does not stop the turn.
 */
export class TurnStream<Output = unknown> implements AsyncIterable<ConversationEvent<Output>> {
  /** The id of the message. The turn that answers the message has this id among its `inputs`. */
  readonly id: string;
  /** Resolves when the message is stored, with the position before it. From then on the message is answered even if processes crash. */
  readonly accepted: Promise<string>;
  readonly #source: Source;
  readonly #signal: AbortSignal | undefined;
  readonly #taken: Promise<Taken>;
  /** An event reader opened before the command is sent, if the caller iterates at once. It gets all events live, without a store read. */
  #early: Promise<Reader> | undefined;
  #isSent = false;
  #end: TurnResult | undefined;
  #result: Promise<TurnResult> | undefined;

  /** @internal Use `send` of a conversation. */
  constructor(
    source: Source,
    id: string,
    submit: (isRead: boolean) => Promise<Taken>,
    signal?: AbortSignal,
  ) {
    this.id = id;
    this.#source = source;
    this.#signal = signal;
    this.#taken = this.#give(submit);
    this.accepted = this.#taken.then(async ({ after }) =>
      String(positionOf(after, await this.#restores())),
    );
    this.accepted.catch(() => undefined); // readers of the stream get the error too
  }

  /** The end of the turn, also of a stopped one. Rejects with the error of a failed turn, and with `CANCELED` if the conversation is deleted. */
  get result(): Promise<TurnResult<Output>> {
    return (this.#result ??= this.#readToEnd()) as Promise<TurnResult<Output>>;
  }

  [Symbol.asyncIterator](): AsyncIterator<ConversationEvent<Output>> {
    return this.#read() as AsyncIterator<ConversationEvent<Output>>;
  }

  /** @internal The events, in which a large message of the user may lack its text and files. */
  outline(): AsyncIterable<ConversationEvent> {
    return this.#read(true);
  }

  async #give(submit: (isRead: boolean) => Promise<Taken>): Promise<Taken> {
    await Promise.resolve(); // lets a caller that iterates at once open its reader first
    this.#isSent = true;
    // The broker reads a connection in order, so it has the reader's subscription before the command. Only an outage is waited out.
    if (!this.#source.mesh.connected) await this.#early?.catch(() => undefined);
    return submit(this.#early !== undefined);
  }

  /** Lists the times that the broker's stream was restored from a backup, or none on error. A resume may then restart at position 0. */
  #restores(): Promise<readonly Restore[]> {
    return this.#source.store.restores().catch(() => []);
  }

  async #readToEnd(): Promise<TurnResult> {
    if (this.#end === undefined) for await (const _ of this.outline());
    const end = this.#end;
    if (end === undefined) throw canceledError("The conversation was deleted.");
    if (end.error) throw fromWireError(end.error);
    return end;
  }

  /** Not a generator, so that the reader opens at once. Leaving the returned iterator interrupts a pending wait. */
  #read(outlines = false): AsyncIterableIterator<ConversationEvent> {
    return readEvents(this.#source, this.#signal, outlines, (opening) => {
      const isEarly = !this.#isSent;
      if (isEarly) this.#early = opening;
      return this.#events(opening, isEarly);
    });
  }

  async *#events(
    opening: Promise<Reader>,
    isEarly: boolean,
  ): AsyncGenerator<ConversationEvent, void> {
    const [reader, { after, repeated }] = await Promise.all([opening, this.#taken]);
    const work = currentWork();
    let isOwn = false;
    const cursor = new Cursor(String(after));
    cursor.restores = await this.#restores();
    for await (const event of reader.events(cursor, { catchUp: repeated || !isEarly })) {
      renewTimeouts(work);
      if (event.type === "turn-start" || event.type === "steer")
        isOwn ||= event.inputs.includes(this.id);
      if (event.type === "turn-end" && isOwn) this.#end = event;
      if (event.type === "withdrawal" && event.inputs.includes(this.id)) {
        yield event;
        throw canceledError("The message was withdrawn.");
      }
      // Skip the remaining events of an earlier turn, which do not answer this message.
      if (isOwn || event.type === "deleted" || ("id" in event && event.id === this.id)) yield event;
      if (event.type === "deleted" || (event.type === "turn-end" && isOwn)) return;
    }
  }
}

/** Opens a reader at once, and iterates over what `read` makes of it. `return()` interrupts a pending wait, and any end closes the reader. */
export function readEvents<T>(
  source: Source,
  signal: AbortSignal | undefined,
  outlines: boolean,
  read: (opening: Promise<Reader>) => AsyncGenerator<T, void>,
): AsyncIterableIterator<T> {
  const left = new AbortController();
  const ignore = onAbort(signal, () => left.abort(signal!.reason));
  const opening = Reader.open(source, left.signal, outlines);
  const events = read(opening);
  const close = async (): Promise<void> => {
    ignore();
    await opening.then(
      (reader) => reader[Symbol.asyncDispose](),
      () => undefined,
    );
  };
  const done = { done: true, value: undefined } as const;
  let isLeft = false;
  return {
    async next() {
      try {
        const next = await events.next();
        if (next.done) await close();
        return next;
      } catch (error) {
        await close();
        if (isLeft) return done;
        throw error;
      }
    },
    async return() {
      isLeft = true;
      left.abort();
      await close();
      events.return().catch(() => undefined);
      return done;
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}
