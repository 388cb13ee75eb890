import { getOrInsert, type ReadKey } from "@plexus/core";
import type { Asked, Offer } from "../model/run.ts";

/** A wait of an earlier attempt, with the index of its accepted answer, or with the value that has just arrived for it. */
export interface RecordedWait {
  readonly to: Asked;
  readonly has: number | Offer;
}

/** Returns the `what` of a question. An answer counts only for a wait with the same. */
export function questionOf(name: string | undefined, digest: string, input?: string): string {
  return `question ${JSON.stringify(name ?? null)} ${digest}${input ? ` @${input}` : ""}`;
}

/** Finds the recorded wait of a key. */
export class KeyedWaits {
  readonly #byKey = new Map<string, RecordedWait>();
  /** The recorded waits without a key, by their `what`. */
  readonly #unkeyed = new Map<string, RecordedWait[]>();

  constructor(recorded: Iterable<RecordedWait>) {
    for (const one of recorded) {
      const { key, what } = one.to;
      if (key === undefined) getOrInsert(this.#unkeyed, what, () => []).push(one);
      else if (!this.find(key, what)) this.keep(key, what, one);
    }
  }

  find(key: string, what: string): RecordedWait | undefined {
    return this.#byKey.get(`${what}\n${key}`);
  }

  /** A retry of the enclosing effect makes the call again in the same attempt, and gets the same answer. */
  keep(key: string, what: string, recorded: RecordedWait): void {
    this.#byKey.set(`${what}\n${key}`, recorded);
  }

  /**
   * Takes the record that a question or an event has got before a deploy added its key. It must be the only one of its kind, and the ids
   * must be the question's earlier input. Sleeps and conditions have nothing by which to recognize them.
   */
  adopt(
    { id, input }: ReadKey,
    kinds: readonly [string, ...string[]],
    within: string | undefined,
    fits: (recorded: RecordedWait) => boolean = () => true,
  ): RecordedWait | undefined {
    const [what] = kinds;
    const isRecognizable = what.startsWith("event") ? !input : what.startsWith("question");
    const [only, ...more] = kinds.flatMap((kind) => this.#unkeyed.get(kind) ?? []);
    if (!isRecognizable || only === undefined || more.length > 0) return undefined;
    if (only.to.within !== within || !fits(only)) return undefined;
    this.#unkeyed.delete(only.to.what);
    this.keep(id, what, only);
    return only;
  }
}
