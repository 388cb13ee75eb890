import { MeshError } from "@plexus/core";
import type { Meaning } from "./embedder.ts";

/** A fact that an agent has stored in a memory. */
export interface Fact {
  readonly id: string;
  readonly text: string;
  /** Where the fact was last stated. */
  readonly source: string;
  /** When the fact was last stated, in milliseconds since the epoch. */
  readonly at: number;
  readonly ageMs: number;
}

export interface StoredFact extends Omit<Fact, "ageMs"> {
  readonly meaning?: Meaning | undefined;
}

/** All facts about one id, newest first. They are stored as one value, so that a write can enforce the limit and find duplicates. */
export interface StoredFacts {
  readonly facts: StoredFact[];
}

export const MAX_TEXT = 1_000;
export const MAX_SOURCE = 200;
/** Size limit of the embeddings of one subject's facts, chosen so that vectors, texts and framing fit a 1 MB message. */
export const VECTOR_BYTES = 600 * 1_024;
const TEXT_BYTES = 200_000;

export function shown({ id, text, source, at }: StoredFact): Fact {
  return { id, text, source, at, ageMs: Math.max(0, Date.now() - at) };
}

/** Whether two texts differ only in capitals, spaces and a full stop. */
export function sameText(one: string, other: string): boolean {
  return normalized(one) === normalized(other);
}

function normalized(text: string): string {
  return text
    .normalize("NFC")
    .toLowerCase()
    .replaceAll(/\s+/g, " ")
    .replace(/[.。]$/, "");
}

/** The newest facts that fit the limits. Vectors that are too wide for a changed `maxFacts` are dropped; the next search rebuilds them. */
export function fitting(facts: readonly StoredFact[], maxFacts: number): StoredFact[] {
  let [texts, vectors] = [0, 0];
  return facts.slice(0, maxFacts).flatMap(({ meaning, ...fact }) => {
    texts += Buffer.byteLength(fact.id + fact.text + fact.source);
    vectors += meaning?.vector.length ?? 0;
    if (texts > TEXT_BYTES) return [];
    return meaning && vectors <= VECTOR_BYTES ? Object.assign(fact, { meaning }) : fact;
  });
}

/** Validates and trims a text. The `INVALID_INPUT` error omits the text, because errors are logged. */
export function requireText(what: string, text: unknown, most: number): string {
  if (typeof text === "string" && text.trim() !== "" && text.length <= most) {
    return text.trim().toWellFormed();
  }
  throw new MeshError("INVALID_INPUT", `${what} is a text of 1 to ${most} characters.`);
}
