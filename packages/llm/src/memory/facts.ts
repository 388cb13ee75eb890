import { randomBytes } from "node:crypto";
import { MeshError, quote, type MemoryUse } from "@plexus/core";
import { checkNumber } from "../base/check-number.ts";
import type { Log } from "../base/log.ts";
import { MAX_SOUGHT, type Embedder } from "./embedder.ts";
import type { FactStore } from "./fact-store.ts";
import {
  MAX_SOURCE,
  MAX_TEXT,
  requireText,
  overflow,
  sameText,
  shown,
  withFittingVectors,
  type Fact,
  type StoredFact,
} from "./fact.ts";
import { byMeaning, fuse } from "./vectors.ts";
import { byWords } from "./words.ts";

/** Options of the methods that write a fact. */
export interface FactOptions extends MemoryUse {
  /** Where the fact comes from, such as a thread, a ticket or a URL. Default: `agent`, else `program`. */
  readonly source?: string;
}

/** A fact that a search has found. */
export interface FoundFact extends Fact {
  readonly by: "words" | "meaning" | "both";
}

interface Parts {
  readonly store: FactStore;
  readonly embedder: Embedder;
  readonly log: Log;
  readonly maxFacts: number;
  readonly minSimilarity: number;
  readonly tenant: string | undefined;
}

/** The stored facts about one subject, such as a user. After `forget`, the list is empty and `remember` rejects with `FORGOTTEN`. */
export class FactList {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * Stores a fact. Storing the same text again only renews the fact. If you pass an `id`, the fact replaces the one with that id.
   * A full memory keeps all its facts, and rejects with `LIMIT_EXCEEDED`.
   */
  async remember(
    text: string,
    options: FactOptions & { readonly id?: string } = {},
  ): Promise<Fact> {
    const id = options.id === undefined ? undefined : requireText("A fact's id", options.id, 100);
    return (await this.#write(
      text,
      options,
      (facts, said) =>
        id ?? facts.find((one) => sameText(one.text, said))?.id ?? randomBytes(5).toString("hex"),
    ))!;
  }

  /** Replaces a fact's text. Rejects with `INVALID_INPUT` if there is no such fact. */
  async correct(id: string, text: string, options: FactOptions = {}): Promise<Fact> {
    const kept = await this.#write(text, options, (all) => all.find((one) => one.id === id)?.id);
    if (kept) return kept;
    throw new MeshError("INVALID_INPUT", `There is no fact ${quote(id)}: look its id up first.`);
  }

  /** Deletes a fact. Resolves with false if there was no such fact. */
  async remove(id: string, options: MemoryUse = {}): Promise<boolean> {
    const { store } = this.#parts;
    if (!(await store.read(options)).some((one) => one.id === id)) return false;
    await store.change((facts) => facts.filter((one) => one.id !== id), options);
    return true;
  }

  /** Lists all facts, newest first. */
  async list(options: MemoryUse = {}): Promise<Fact[]> {
    return (await this.#parts.store.read(options)).map(shown);
  }

  /** Finds the facts that match by words or by meaning, best match first. `limit` defaults to 5. */
  async recall(
    query: string,
    options: MemoryUse & { readonly limit?: number } = {},
  ): Promise<FoundFact[]> {
    if (typeof query !== "string") throw new MeshError("INVALID_INPUT", "A query is a text.");
    checkNumber("INVALID_INPUT", "limit", options.limit, "1 or more");
    const facts = await this.#parts.store.read(options);
    if (facts.length === 0 || query.trim() === "") return [];
    const texts = facts.map(({ text }) => text);
    const words = await byWords(query.slice(0, MAX_SOUGHT), texts);
    const near = await this.#near(query, facts, options);
    return fuse(words, near)
      .slice(0, options.limit ?? 5)
      .map((i) => {
        const by = near.includes(i) ? (words.includes(i) ? "both" : "meaning") : "words";
        return Object.assign(shown(facts[i]!), { by } as const);
      });
  }

  /** @param idIn chooses the id to write under, or returns undefined to skip the write */
  async #write(
    given: string,
    options: FactOptions,
    idIn: (facts: readonly StoredFact[], text: string) => string | undefined,
  ): Promise<Fact | undefined> {
    const { store, maxFacts } = this.#parts;
    const text = requireText("A fact", given, MAX_TEXT);
    const source = requireText(
      "A source",
      options.source ?? options.agent ?? "program",
      MAX_SOURCE,
    );
    const before = await store.read(options);
    if (idIn(before, text) === undefined) return undefined;
    const known = before.find((one) => one.text === text)?.meaning;
    const meaning = known ?? (await this.#embed([text], options))[0];
    let kept: Fact | MeshError | undefined;
    await store.change((facts) => {
      kept = undefined;
      const id = idIn(facts, text);
      if (id === undefined) return facts;
      const fact = { id, text, source, at: Date.now(), meaning };
      const all = [fact, ...facts.filter((one) => one.id !== id)];
      kept = overflow(facts, all, maxFacts) ?? shown(fact);
      return kept instanceof MeshError ? facts : withFittingVectors(all);
    }, options);
    if (kept instanceof MeshError) throw kept;
    return kept;
  }

  /** Ranks facts by meaning. Also embeds and stores facts whose embedding is missing or from another model. */
  async #near(query: string, facts: readonly StoredFact[], use: MemoryUse): Promise<number[]> {
    const { store, log, minSimilarity } = this.#parts;
    const [sought] = await this.#embed([query], use);
    if (sought === undefined) return [];
    const stale = facts.flatMap(({ text, meaning }) =>
      meaning?.space === sought.space ? [] : text,
    );
    const made = new Map((await this.#embed(stale, use)).map((one, i) => [stale[i], one]));
    const renew = (one: StoredFact) => ({ ...one, meaning: made.get(one.text) ?? one.meaning });
    if (made.size > 0) {
      await store
        .change((now) => withFittingVectors(now.map(renew)), use)
        .catch((err: unknown) => log.warn({ err }, "new embeddings of facts were not stored"));
    }
    const vectors = facts
      .map(renew)
      .map(({ meaning }) => (meaning?.space === sought.space ? meaning.vector : undefined));
    return byMeaning(sought.vector, vectors, minSimilarity);
  }

  #embed(texts: readonly string[], use: MemoryUse): ReturnType<Embedder["meanings"]> {
    const { embedder, tenant } = this.#parts;
    return embedder.meanings(texts, { ...(tenant && { tenant }), ...use });
  }
}
