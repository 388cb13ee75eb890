import type { EffectCall, ReadKey } from "./effect-key.ts";

/** The position of one call among the calls of the same handler or enclosing effect. */
export interface KeyUse {
  /** The number of earlier calls with the same name. A retry keeps the number of its first try. */
  readonly use: number;
  /** The number of earlier calls with the same key that have not thrown. */
  readonly repeat: number;
  /** The previous call with the same key is still running. */
  readonly overlaps: boolean;
  /** The previous call with the same key has thrown. */
  readonly followsFailure: boolean;
  /** Whether an adapter has numbered the calls with this key so far, or only some of them. */
  readonly numbered: "all" | "some" | "none";
  state: "running" | "done" | "failed";
}

/** The keys that a handler has used outside any effect, or that one run of an effect has used. */
export class UsedKeys {
  readonly #latest = new Map<string, KeyUse>();
  readonly #uses = new Map<string, number>();
  readonly #waits = new Set<string>();

  /** Notes a call. The caller sets `state` when the call has ended. */
  add({ id, name, use }: EffectCall): KeyUse {
    const previous = this.#latest.get(id);
    const followsFailure = previous?.state === "failed";
    const numbered = use === undefined ? "none" : "all";
    const own: KeyUse = {
      use: followsFailure ? previous.use : this.#count(name),
      repeat: previous ? previous.repeat + (followsFailure ? 0 : 1) : 0,
      overlaps: previous?.state === "running",
      followsFailure,
      numbered: previous && previous.numbered !== numbered ? "some" : numbered,
      state: "running",
    };
    this.#latest.set(id, own);
    return own;
  }

  /** Notes a wait, whose keys are apart from those of effects. Returns false for a repeat. */
  addWait({ id }: ReadKey): boolean {
    return this.#waits.size < this.#waits.add(id).size;
  }

  #count(name: string): number {
    const use = this.#uses.get(name) ?? 0;
    this.#uses.set(name, use + 1);
    return use;
  }
}
