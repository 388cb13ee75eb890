import type { ConversationEntry } from "@plexus/core";

/*
 * A note is a log entry that only hosts read. All kinds share the stored type `note`.
 * Each kind is declared once, beside the type of its value.
 */

/** Tells the kinds of bookkeeping notes apart. A note without a mark is the recorded result of a step. */
export type NoteMark = NonNullable<Extract<ConversationEntry, { type: "note" }>["mark"]>;

/** A note with a value of a known type. */
export interface Note<Value> {
  readonly type: "note";
  readonly value: Value;
  readonly mark?: NoteMark;
}

/** Writes and reads the notes of one kind. */
export interface NoteKind<Value> {
  of(value: Value): Note<Value>;
  /** Returns the entry's value, or undefined if the entry is of another kind. */
  in(entry: ConversationEntry | undefined): Value | undefined;
}

/** Declares a kind of bookkeeping note, which belongs to no turn. */
export function markedNote<Value>(mark: NoteMark): NoteKind<Value> {
  return {
    of: (value) => ({ type: "note", value, mark }),
    in: (entry) =>
      entry?.type === "note" && entry.mark === mark ? (entry.value as Value) : undefined,
  };
}

/** Declares a kind of note that a turn records under the effect names that match `effects`. */
export function stepNote<Value>(effects: RegExp): NoteKind<Value> {
  return {
    of: noteOf,
    in: (entry) =>
      entry?.type === "note" && effects.test(entry.effect ?? "")
        ? (entry.value as Value)
        : undefined,
  };
}

/** Builds a note that needs no declared kind, because only the step that records it reads it, from the result of `effects.record`. */
export function noteOf<Value>(value: Value): Note<Value> {
  return { type: "note", value };
}
