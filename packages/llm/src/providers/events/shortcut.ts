import type { LanguageModelV4StreamPart as Part } from "@ai-sdk/provider";
import type { Delta } from "./deltas.ts";

type Next = IteratorResult<Part>;
type DeltaPart = Extract<Part, { type: "text-delta" | "reasoning-delta" }>;

/** The name of a field that is added to a server-sent event, to recognize the event in the raw part that the provider's library emits. */
const MARK = "plexusEvent";

/** Shortcuts keyed by the attempt's abort signal, which is the only object of ours that the library passes to `fetch`. */
const shortcuts = new WeakMap<AbortSignal, Shortcut>();

/** Finds the fast path by which an attempt's text deltas bypass the provider's library. Undefined if the attempt has none. */
export function shortcutOf(signal: AbortSignal | null | undefined): Shortcut | undefined {
  return signal ? shortcuts.get(signal) : undefined;
}

/**
 * Lets deltas bypass a provider's library, whose chain of web streams is the largest cost of each chunk. That is safe for a delta that
 * differs from the previous event only in its text, once the library has turned that event into a part with the same text.
 */
export class Shortcut {
  /** The last event passed to the library, if it was a delta, and the part that the library made from it. */
  #last: { readonly delta: Delta; part?: DeltaPart } | undefined;
  #marks = 0;
  /** The id, as added under `MARK`, of the server-sent event whose parts the provider's library is now emitting. */
  #reached: unknown;
  #reader: PromiseWithResolvers<Next> | undefined;
  /** The pending read from the library, kept until the reader has received its result. */
  #asked: Promise<Next> | undefined;
  #answered = false;

  constructor(signal: AbortSignal) {
    shortcuts.set(signal, this);
  }

  /** Delivers a delta directly to the waiting reader. Returns false if the delta must go through the library. */
  take({ rest, piece }: Delta): boolean {
    const [last, reader] = [this.#last, this.#reader];
    if (last?.part === undefined || last.delta.rest !== rest || reader === undefined) return false;
    this.#reader = undefined;
    reader.resolve({ value: { ...last.part, delta: piece } });
    return true;
  }

  /** Called before events are passed to the library. Marks the last event if it is a delta. */
  passing(delta: Delta | undefined): void {
    this.#last = delta && { delta };
    if (delta) delta.body[MARK] = ++this.#marks;
  }

  /** Merges the library's parts with the deltas that bypassed it, in their original order. */
  around(stream: AsyncIterable<Part>): AsyncIterable<Part> {
    const parts = stream[Symbol.asyncIterator]();
    const own: AsyncIterator<Part> = {
      next: () => {
        const { promise } = (this.#reader = Promise.withResolvers());
        if (this.#asked === undefined) this.#ask(parts);
        else if (this.#answered) this.#hand();
        return promise;
      },
      return: async () => {
        parts.return?.().catch(() => undefined); // not awaited, because it waits for the pending read
        return { done: true, value: undefined };
      },
    };
    return { [Symbol.asyncIterator]: () => own };
  }

  #ask(parts: AsyncIterator<Part>): void {
    const settled = (next?: Next): void => {
      this.#answered = true;
      if (next?.done === false) this.#note(next.value);
      if (this.#reader) this.#hand();
    };
    (this.#asked = parts.next()).then(settled, () => settled());
  }

  #hand(): void {
    this.#reader!.resolve(this.#asked!);
    this.#reader = this.#asked = undefined;
    this.#answered = false;
  }

  #note(part: Part): void {
    if (part.type === "raw") this.#reached = (Object(part.rawValue) as Delta["body"])[MARK];
    if (part.type !== "text-delta" && part.type !== "reasoning-delta") return;
    const last = this.#last;
    if (this.#reached === this.#marks && part.delta === last?.delta.piece) last.part = part;
  }
}
