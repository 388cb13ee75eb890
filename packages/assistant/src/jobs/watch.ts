import { MAX_TIMER_MS, isMeshError, onAbort, positionOf, sleep } from "@plexus/core";
import { Cursor } from "../client/cursor.ts";
import type { ConversationEvent } from "../client/events.ts";
import { Reader } from "../client/reader.ts";
import type { Source } from "../client/source.ts";
import { lacksRight } from "../team/rights-check.ts";

const RETRY_MS = 1_000;

/** Calls `onEvent` with each event after a position, until the signal fires. Retries after errors, unless `onRefused` takes them. */
export async function readOn(
  source: Source,
  after: string,
  signal: AbortSignal,
  onEvent: (event: ConversationEvent) => void,
  onRefused?: (error: unknown) => void,
): Promise<void> {
  const cursor = new Cursor(after);
  while (!signal.aborted && !source.mesh.closed) {
    try {
      await using reader = await Reader.open(source, signal, true);
      for await (const event of reader.events(cursor, { catchUp: true })) onEvent(event);
    } catch (err) {
      if (signal.aborted || source.mesh.closed) return;
      if (isMeshError(err, "FORGOTTEN"))
        return onEvent({ type: "deleted", id: "", position: "0", at: Date.now() });
      if (onRefused && lacksRight(err)) return onRefused(err);
      const fields = { err, assistant: source.assistant, conversation: source.thread };
      source.mesh.log.warn(fields, "a job cannot read a conversation; trying again");
      await sleep(RETRY_MS, signal).catch(() => undefined);
    }
  }
}

interface Watched {
  readonly listeners: Set<(event: ConversationEvent) => void>;
  readonly left: AbortController;
  readonly ready: Promise<unknown>;
}

/** One reader for each conversation whose jobs this process executes or waits for, however many jobs those are. */
export class Watches {
  readonly #watched = new Map<string, Watched>();

  /** Resolves when every entry that is stored from then on reaches the listener. */
  async add(source: Source, listener: (event: ConversationEvent) => void): Promise<Disposable> {
    const name = `${source.assistant} ${source.thread}`;
    const watched = this.#watched.getOrInsertComputed(name, () => begin(source));
    watched.listeners.add(listener);
    const remove = (): void => {
      watched.listeners.delete(listener);
      if (watched.listeners.size > 0) return;
      watched.left.abort();
      this.#watched.delete(name);
    };
    await watched.ready.catch((error: unknown) => {
      remove();
      throw error;
    });
    return { [Symbol.dispose]: remove };
  }
}

function begin(source: Source): Watched {
  const listeners: Watched["listeners"] = new Set();
  const left = new AbortController();
  const read = async (): Promise<void> => {
    const { position } = await readPosition(source);
    void readOn(source, position, left.signal, (event) => {
      if (event.type !== "text") for (const listener of listeners) listener(event);
    });
  };
  return { listeners, left, ready: read() };
}

async function readPosition({ store, thread }: Source): Promise<{ position: string }> {
  const [last, restores] = await Promise.all([store.summary(thread), store.restores()]);
  return { position: String(positionOf(last?.position ?? 0, restores)) };
}

/** A wake-up signal for a loop. If `notify` is called while the loop is working, the loop's next wait ends at once. */
export class WakeSignal {
  #isNotified = false;
  #wake: (() => void) | undefined;

  notify(): void {
    this.#isNotified = true;
    this.#wake?.();
  }

  /** Resolves at the next call of `notify`, or after `ms`. Rejects with the signal's reason. */
  async next(signal: AbortSignal, ms = Infinity): Promise<void> {
    if (!this.#isNotified && !signal.aborted) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout(resolve, Math.min(Math.max(0, ms), MAX_TIMER_MS));
      const ignore = onAbort(signal, () => resolve());
      this.#wake = resolve;
      await promise;
      clearTimeout(timer);
      ignore();
    }
    this.#isNotified = false;
    signal.throwIfAborted();
  }
}
