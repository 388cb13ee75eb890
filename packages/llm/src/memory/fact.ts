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

export const MAX_FACTS = 1_000;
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

/**
 * The error for a write that takes the facts past a limit, if it does. A write that does not add to
 * them always fits, so that a memory can be corrected after `maxFacts` has been lowered.
 */
export function overflow(
  before: readonly StoredFact[],
  after: readonly StoredFact[],
  maxFacts: number,
): MeshError | undefined {
  if (after.length > Math.max(maxFacts, before.length))
    return full(`${before.length} facts`, maxFacts < MAX_FACTS ? ", or raise maxFacts" : "");
  return textBytes(after) > TEXT_BYTES ? full(`${textBytes(before)} bytes of text`) : undefined;
}

function full(has: string, remedy = ""): MeshError {
  const text = `The memory is full, so this fact is not kept: it has ${has} about this id. Delete or merge some facts${remedy}.`;
  return new MeshError("LIMIT_EXCEEDED", text, { retryable: false });
}

function textBytes(facts: readonly StoredFact[]): number {
  return facts.reduce(
    (sum, { id, text, source }) => sum + Buffer.byteLength(id + text + source),
    0,
  );
}

/** Drops the vectors that are too wide for a changed `maxFacts`. The next search rebuilds them. */
export function withFittingVectors(facts: readonly StoredFact[]): StoredFact[] {
  let vectors = 0;
  return facts.map(({ meaning, ...fact }) => {
    vectors += meaning?.vector.length ?? 0;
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
