import type { StoredFact, StoredFacts } from "./fact.ts";

interface Abortable {
  readonly signal?: AbortSignal | undefined;
}

/** The shared state of a memory. */
export interface FactState {
  get(
    key: string,
    options: Abortable & { readonly consistency: "leader" },
  ): Promise<{ readonly value: StoredFacts } | undefined>;
  update(
    key: string,
    change: (value: StoredFacts | undefined) => StoredFacts,
    options: Abortable & { readonly isHarmless: true },
  ): Promise<unknown>;
}

/** Reads and writes the stored facts about one subject, such as a user, with no access to the facts about other subjects. */
export class FactStore {
  readonly #state: FactState;
  readonly #key: () => string;

  /** @param key is called for each use, because it depends on the tenant of the running work */
  constructor(state: FactState, key: () => string) {
    this.#state = state;
    this.#key = key;
  }

  async read({ signal }: Abortable): Promise<StoredFact[]> {
    return (
      (await this.#state.get(this.#key(), { consistency: "leader", signal }))?.value.facts ?? []
    );
  }

  /** `change` runs again after a write conflict. It must not throw, or the state would copy the facts of all ids to this process. */
  async change(
    change: (facts: StoredFact[]) => StoredFact[],
    { signal }: Abortable,
  ): Promise<void> {
    await this.#state.update(this.#key(), (now) => ({ facts: change(now?.facts ?? []) }), {
      signal,
      isHarmless: true, // the same fact is not stored twice
    });
  }
}
