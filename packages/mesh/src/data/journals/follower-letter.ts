import { sleep, withoutWords, type Journal, type MeshError } from "@plexus/core";
import { HELD_POLL_MS, type FailedWork } from "../../base/failed-work.ts";
import type { Runtime } from "../../runtime/runtime.ts";

const KEY = "position";

type EventPlace = Readonly<Record<"sequence" | "index", number>>;

/**
 * The one dead letter of a named follower or a stored projection, which says where it is stuck. Only the leader opens it, so that a retry
 * reaches the process that has the event.
 */
export class FollowerLetter {
  readonly #letters: FailedWork<null>;
  readonly #source: Pick<Journal, "name" | "forgettable">;
  readonly #title: string;
  /** `unknown` at first, because an earlier leader may have left a letter. */
  #state: "unknown" | "stored" | "none" = "unknown";
  #dropping: Promise<void> | undefined;

  constructor(
    runtime: Runtime,
    source: Pick<Journal, "name" | "forgettable">,
    name: string,
    what: "follower" | "projection",
    onRetry?: () => void,
  ) {
    this.#source = source;
    this.#title = `${what} ${name} of ${source.name}`;
    const retry = async (): Promise<void> => {
      this.#state = "unknown";
      onRetry?.();
    };
    this.#letters = runtime.failedWork({
      kind: "follower",
      owner: `${source.name}.${name}`,
      retry,
    });
  }

  /** Stores the letter, unless it is stored already. Never rejects. */
  async store(sequence: number, cause: MeshError, attempts = 1): Promise<void> {
    if (this.#state === "stored") return;
    this.#state = "stored";
    await this.#dropping;
    const about = `${this.#title}, stuck at sequence ${sequence}`;
    const error = this.#source.forgettable ? withoutWords(cause) : cause;
    const failure = { key: KEY, name: this.#title, about, ref: null, error, attempts };
    await this.#letters.store(failure).catch(() => undefined); // the connection is closed, and the next leader meets the same failure
  }

  /** Stores the letter of a doubtful event, which has one of its own. False if that is refused. */
  async hold({ sequence, index }: EventPlace, cause: MeshError): Promise<boolean> {
    const about = `${this.#title}, stuck at sequence ${sequence}`;
    const error = this.#source.forgettable ? withoutWords(cause) : cause;
    const key = `${sequence} ${index}`;
    const failure = { key, name: this.#title, about, ref: null, error, attempts: 1 };
    return (await this.#letters.hold(failure)) !== undefined;
  }

  /** Waits until a doubtful event's letter, if it has one, is decided. True if it is discarded. */
  async isDiscarded(
    event: EventPlace,
    isHeld: boolean,
    signal: AbortSignal,
    onHeld: () => void,
  ): Promise<boolean> {
    for (let wasHeld = isHeld; ; wasHeld = true) {
      const state = await this.#letters.stateOf(`${event.sequence} ${event.index}`, this.#title);
      if (state !== "pending") return state === "none" && wasHeld;
      onHeld();
      await sleep(HELD_POLL_MS, signal);
    }
  }

  /** Removes the letter in the background, because an event has been handled. */
  drop(): void {
    if (this.#state === "none") return;
    this.#state = "none";
    this.#dropping = this.#letters.drop(KEY, this.#title);
  }

  close(): void {
    this.#letters.close();
  }
}
