import {
  MeshError,
  conversationAt,
  isMeshError,
  withoutWords,
  type AttemptObserver,
  type ThreadCall,
  type ThreadKeeper,
} from "@plexus/core";
import type { FailedWork, Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { Source } from "../client/source.ts";
import type { RunningTurn } from "../log/running-turn.ts";
import type { ConversationState } from "../log/state.ts";
import { MAX_DEAD_LETTERS, leavesDeadLetter } from "../log/unattended.ts";

/** A dead letter only points to its turn, so it holds no message. */
interface TurnRef {
  readonly thread: string;
  readonly turn: string;
}

/** Tells operators about the turns of one assistant that wait or have failed: in the log, in metrics, and as dead letters. */
export class FailedTurns implements Disposable {
  readonly observer: AttemptObserver;
  readonly #mesh: Mesh;
  readonly #assistant: Assistant;
  readonly #owner: () => ThreadKeeper["handlers"];
  readonly #letters: FailedWork<TurnRef>;

  /** @param owner returns the command handlers of this process */
  constructor(mesh: Mesh, assistant: Assistant, owner: () => ThreadKeeper["handlers"]) {
    this.observer = { log: mesh.log, metrics: { work: mesh.tasks.openWork } };
    this.#mesh = mesh;
    this.#assistant = assistant;
    this.#owner = owner;
    this.#letters = mesh.tasks.failedWork<TurnRef>({
      kind: "turn",
      owner: assistant.name,
      retry: ({ thread, turn }, signal, id) =>
        this.#retry(turn, { thread, id, signal, owned: signal }),
    });
  }

  /** Stores the dead letter of a turn that has failed for good, if it leaves one. */
  async failed(
    thread: string,
    state: ConversationState,
    turn: RunningTurn,
    err: MeshError,
  ): Promise<void> {
    const { forgettable } = this.#assistant;
    if (!leavesDeadLetter(state, turn)) return;
    // An error may quote the conversation, and `plexus forget` erases no dead letter.
    const outlivesText =
      forgettable || state.caller?.about || state.deadLetters?.length === MAX_DEAD_LETTERS;
    await this.#letters.store({
      key: keyOf(thread, turn.id),
      name: "turn",
      about: `conversation ${conversationAt(thread).id}`,
      ref: { thread, turn: turn.id },
      error: outlivesText ? withoutWords(err) : err,
      attempts: turn.postponed?.attempt ?? 1,
    });
  }

  /** Removes the dead letters of these turns. */
  async drop(thread: string, turns: readonly string[]): Promise<void> {
    for (const turn of turns) await this.#letters.drop(keyOf(thread, turn), "turn");
  }

  [Symbol.dispose](): void {
    this.#letters.close();
  }

  /** Asks this process first, because a command over the broker needs the right `runs`, which a host may lack. */
  async #retry(turn: string, call: ThreadCall): Promise<void> {
    const { thread, id, signal } = call;
    const source = new Source(this.#mesh, this.#assistant.name, thread);
    const options = { id, signal };
    try {
      await this.#owner()["retry"]!({ turn }, call).catch(() =>
        source.sendCommand("retry", { turn }, options),
      );
    } catch (cause) {
      if (isMeshError(cause, "FORGOTTEN")) return;
      if (!isMeshError(cause, "UNAUTHORIZED") && !isMeshError(cause, "UNTRUSTED")) throw cause;
      const text = "Another host owns the conversation, and has to take the retry.";
      throw new MeshError("FENCED", text, { cause });
    }
  }
}

/** A fork copies the ids of turns, so the key names the conversation too. */
function keyOf(thread: string, turn: string): string {
  return `${thread} ${turn}`;
}
