import { progressKey, type Progress, type ProgressFrame } from "../log/protocol/frames.ts";
import { PartQueue, isReplaceable, queueIsFull } from "../client/part-queue.ts";

/** Progress values that arrive within this many ms of the last published update replace each other, and only the newest is sent. */
const GATHER_MS = 100;

type Numbered = Omit<ProgressFrame, "position">;

/** Sends the newest progress and all data parts of one conversation's running calls, in batches. Nothing of it is stored. */
export class LiveProgress {
  readonly #send: (frame: Numbered) => void;
  readonly #newest = new Map<string, Numbered>();
  readonly #unsent = new Set<string>();
  #parts = new PartQueue<Numbered>();
  #lastRelay: string | undefined;
  /** The sequence number of progress updates. It starts at the current time, so that the next owner's numbers differ from this owner's. */
  #count = Date.now();
  #gathering: NodeJS.Timeout | undefined;

  constructor(send: (frame: Numbered) => void) {
    this.#send = send;
  }

  /** Throws `OVERLOADED` for a data part that finds no room. */
  set(progress: Progress): void {
    const [key, frame] = [progressKey(progress), { number: ++this.#count, progress }];
    if (!progress.slot) this.#unsent.add(key);
    else if (!this.#parts.add(frame)) throw queueIsFull();
    if (isReplaceable(progress)) this.#newest.set(key, frame);
    if (this.#gathering === undefined) this.#flush();
  }

  /** Takes the batch of the host that runs a handed-off turn, unless the command is a retry. A batch always fits into an empty queue. */
  relay(command: string, batch: readonly Progress[]): void {
    if (command === this.#lastRelay) return;
    this.#lastRelay = command;
    this.sendParts();
    for (const progress of batch) this.set(progress);
  }

  /** Sends the waiting data parts now. Returns false if there were none. */
  sendParts(): boolean {
    const frames = [...this.#parts.take()];
    for (const frame of frames) this.#send(frame);
    return frames.length > 0;
  }

  /** Resends the latest progress of every running tool call, for a client that has just subscribed. */
  repeat(): void {
    for (const key of this.#newest.keys()) this.#unsent.add(key);
    if (this.#gathering === undefined) this.#flush();
  }

  /** Forgets a call that has its result. Its data parts that still wait are sent, because the result lacks the transient ones. */
  end(call: string): void {
    this.sendParts();
    for (const [key, frame] of this.#newest) {
      if (frame.progress.call !== call) continue;
      this.#unsent.delete(key);
      this.#newest.delete(key);
    }
  }

  clear(): void {
    this.#parts = new PartQueue();
    this.#newest.clear();
    this.#unsent.clear();
    clearTimeout(this.#gathering);
    this.#gathering = undefined;
  }

  #flush(): void {
    this.#gathering = undefined;
    if (!this.sendParts() && this.#unsent.size === 0) return;
    for (const key of this.#unsent) this.#send(this.#newest.get(key)!);
    this.#unsent.clear();
    this.#gathering = setTimeout(() => this.#flush(), GATHER_MS);
  }
}
