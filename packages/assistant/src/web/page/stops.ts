import { respondedIn } from "./approvals.ts";
import {
  partsOf,
  turnOf,
  unansweredOf,
  unfinishedOf,
  type FollowedChat,
  type FollowedEvent,
  type ShownMessage,
} from "./chat.ts";
import { isFinal } from "./errors.ts";
import type { ChatServer } from "./server.ts";

/** Tracks which turn the user has stopped. A `stop()` may come before its turn has started. */
export class Stops {
  readonly #chat: FollowedChat<ShownMessage>;
  /** The ids of the stopped turns, and of the messages and approvals that were waiting for a turn at a `stop()`. */
  readonly #stopped = new Set<string>();
  readonly #ended = new Set<string>();
  #running: string | undefined;
  /** The last turn that the server was asked to stop. */
  #sent: string | undefined;

  constructor(chat: FollowedChat<ShownMessage>) {
    this.#chat = chat;
  }

  /** Whether the running turn is one that the user has stopped. */
  get isStopped(): boolean {
    return this.#running !== undefined && this.#stopped.has(this.#running);
  }

  /** Records a call of `stop()`. */
  add(): void {
    const { messages } = this.#chat;
    // The answer's stream may be ahead of the events, and a page that loads in mid-turn gets no `turn-start`.
    const shown = turnOf(unfinishedOf(messages));
    if (shown !== undefined && !this.#ended.has(shown)) this.#running ??= shown;
    const waiting = unansweredOf(messages).map(({ id }) => id);
    for (const id of [
      this.#running,
      shown,
      ...waiting,
      ...messages.flatMap(partsOf).map(respondedIn),
    ]) {
      if (id !== undefined) this.#stopped.add(id);
    }
  }

  /** Clears the record of stopped messages, because the page is asking for an answer to them again. */
  renew(): void {
    for (const { id } of unansweredOf(this.#chat.messages)) this.#stopped.delete(id);
  }

  handleEvent({ type, turn, inputs = [], regenerates }: FollowedEvent): void {
    if (type === "deleted") this.#running = undefined;
    if (turn === undefined) return;
    if (type === "turn-start") {
      this.#running = turn;
      // The input of a regeneration has an id that the page does not know.
      const asked = regenerates ? unansweredOf(this.#chat.messages).map(({ id }) => id) : inputs;
      if (asked.some((id) => this.#stopped.has(id))) this.#stopped.add(turn);
    } else if (type === "turn-end") {
      this.#ended.add(turn);
      if (this.#running === turn) this.#running = undefined;
    }
  }

  /** Asks the server to end the running turn, if the user has stopped it. */
  async send(server: ChatServer): Promise<void> {
    const turn = this.#running;
    if (!this.isStopped || turn === this.#sent) return;
    try {
      await server.stop(turn!);
      this.#sent = turn;
    } catch (error) {
      if (isFinal(error)) this.#sent = turn;
      throw error;
    }
  }
}
