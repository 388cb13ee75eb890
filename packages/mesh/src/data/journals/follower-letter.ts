import { withoutWords, type Journal, type MeshError } from "@plexus/core";
import type { FailedWork } from "../../base/failed-work.ts";
import type { Runtime } from "../../runtime/runtime.ts";

const KEY = "position";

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
