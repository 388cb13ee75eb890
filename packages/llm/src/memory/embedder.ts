import { jsonDigest } from "@plexus/core";
import type { CallOptions } from "../answers/answer.ts";
import { EMBEDDING, type Embeddings } from "../answers/embeddings.ts";
import type { Log } from "../base/log.ts";
import { pack } from "./vectors.ts";

/** The part of `Models` that creates embeddings. */
export interface EmbeddingModels {
  readonly embeds: boolean;
  embed(route: string, texts: readonly string[], options?: CallOptions): Promise<Embeddings>;
}

/** The embedding of a text by one model. */
export interface Meaning {
  /** Identifies the embedding model's vector space. Only vectors of the same space can be compared. */
  readonly space: string;
  readonly vector: Uint8Array;
}

/** A search uses only this many characters of a text. */
export const MAX_SOUGHT = 2_000;

/** Creates embeddings on a best-effort basis, for searches that can fall back to matching words. */
export class Embedder {
  readonly #models: EmbeddingModels | undefined;
  readonly #log: Log;
  readonly #width: number;
  #failing = false;

  constructor(models: EmbeddingModels | undefined, log: Log, width = Infinity) {
    this.#models = models;
    this.#log = log;
    this.#width = width;
  }

  /** Returns an embedding for each text, or an empty list if the model is missing or fails. Rejects only if the caller aborts. */
  async meanings(texts: readonly string[], options: CallOptions): Promise<Meaning[]> {
    if (!this.#models?.embeds || texts.length === 0) return [];
    try {
      const { vectors, model } = await this.#models.embed(
        EMBEDDING,
        texts.map((text) => text.trim().slice(0, MAX_SOUGHT).toWellFormed() || "-"),
        { ...options, wait: 0, timeout: texts.length === 1 ? "5s" : "20s" },
      );
      this.#failing = false;
      return vectors.map((full) => {
        const vector = pack(full, this.#width);
        return { space: jsonDigest([model, full.length, vector.length]).slice(0, 12), vector };
      });
    } catch (err) {
      if (options.signal?.aborted) throw err;
      if (!this.#failing) this.#log.warn({ err }, "no embeddings: searching by words alone");
      this.#failing = true;
      return [];
    }
  }
}
