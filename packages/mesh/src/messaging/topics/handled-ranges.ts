import { deflateRawSync, inflateRawSync } from "node:zlib";

/** The consumer metadata key for the events that a listener has handled before its rollback. */
export const HANDLED = "plexus-handled";
const MAX_CHARACTERS = 32 * 1024; // the consumer of each partition holds a copy

/** Ranges of a topic's sequences that a named subscription acknowledges without its handler. */
export class HandledRanges {
  /** In ascending order, each range's first sequence and the sequence after its last. */
  readonly #bounds: readonly number[];

  private constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
  }

  /**
   * The sequences after the first open one, up to `last`, that are not open.
   * @param open in ascending order
   */
  static around(open: readonly number[], last: number): HandledRanges {
    const bounds = open.flatMap((sequence, at) => {
      const end = Math.min(open[at + 1] ?? Infinity, last + 1);
      return sequence + 1 < end ? [sequence + 1, end] : [];
    });
    return new HandledRanges(bounds);
  }

  static decode(text: string): HandledRanges {
    const steps = JSON.parse(inflateRawSync(Buffer.from(text, "base64")).toString()) as number[];
    let bound = 0;
    return new HandledRanges(steps.map((step) => (bound += step)));
  }

  get isEmpty(): boolean {
    return this.#bounds.length === 0;
  }

  /** Returns undefined if the ranges do not fit into a consumer's metadata. */
  encode(): string | undefined {
    const steps = this.#bounds.map((bound, at, all) => bound - (all[at - 1] ?? 0));
    const text = deflateRawSync(JSON.stringify(steps)).toString("base64");
    return text.length <= MAX_CHARACTERS ? text : undefined;
  }

  has(sequence: number): boolean {
    let [low, high] = [0, this.#bounds.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#bounds[middle]! <= sequence) low = middle + 1;
      else high = middle;
    }
    return low % 2 === 1;
  }
}
