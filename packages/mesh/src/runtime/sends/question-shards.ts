/**
 * The header that lists the inbox's shards with a task's questions. Only the host that has executed
 * the task passes it on, so the list is gone when any other process queues the task again.
 */
export const SHARDS = "Plexus-Shards";

const MAX_SHARDS = 16;
const NONE = "-";

/** Undefined for a header that is missing or malformed. */
export function parseShards(header: string | undefined): string[] | undefined {
  if (header === NONE) return [];
  return header && /^\w\w(,\w\w)*$/.test(header) ? header.split(",") : undefined;
}

/** Notes where a task has put its questions, so that `plexus why` need not read the whole inbox. */
export class QuestionShards {
  #all: Set<string> | undefined;
  #posting = 0;
  /** The first complete list that the task has stored. */
  #stored: readonly string[] | undefined;

  /** @param earlier the shards of all earlier executions, or undefined if they are not known */
  begin(earlier: readonly string[] | undefined): void {
    this.#all = earlier && new Set(earlier);
  }

  /** Returns false if it is too late, because the task has stored a list without this shard. */
  add(shard: string): boolean {
    if ((this.#all?.add(shard).size ?? 0) > MAX_SHARDS) this.#all = undefined;
    return this.#stored?.includes(shard) ?? true;
  }

  /** Keeps the list incomplete during a post, which a handler need not await. */
  async during<T>(post: Promise<T>): Promise<T> {
    this.#posting++;
    try {
      return await post;
    } finally {
      this.#posting--;
    }
  }

  /** The value of {@link SHARDS}. Undefined if the task may have questions in other shards. */
  get header(): string | undefined {
    return this.#all && this.#posting === 0 ? [...this.#all].join(",") || NONE : undefined;
  }

  /** The header for a record that ends the execution. */
  close(): string | undefined {
    const { header } = this;
    this.#stored ??= parseShards(header);
    return header;
  }
}
