import type { ConversationEntry } from "@plexus/core";
import type { NoteMark } from "./notes.ts";

/* What an edit, a fork, an export and a deletion do with each part of a conversation. The compiler asks for a row for each new part. */

/** An entry's type. A note counts by its mark, or else as a change of `details` or the result of a `step`. */
type EntryKind = Exclude<ConversationEntry["type"], "note"> | NoteMark | "details" | "step";

/** A deletion erases the entries of every kind. It then stores the `approvals` again. */
interface EntryFate {
  /** For an entry after the cut. `withCall`: it stays if it belongs to a call before the cut. `ifCurrent`: it stays if it is still in force. */
  readonly edit: "abandoned" | "withCall" | "ifCurrent";
  /** For an entry of the current branch. `rewritten`: the copy gets another form, which does not point to the source. */
  readonly fork: "copied" | "rewritten" | "omitted";
  readonly export: "read" | "omitted";
}

// oxfmt-ignore
const ENTRIES = {
  message:       { edit: "abandoned", fork: "copied",    export: "read" },
  regenerate:    { edit: "abandoned", fork: "copied",    export: "omitted" },
  withdrawal:    { edit: "abandoned", fork: "copied",    export: "omitted" },
  "turn-start":  { edit: "abandoned", fork: "copied",    export: "read" },
  steer:         { edit: "abandoned", fork: "copied",    export: "omitted" },
  step:          { edit: "abandoned", fork: "copied",    export: "read" },
  reply:         { edit: "abandoned", fork: "copied",    export: "read" },
  handoff:       { edit: "abandoned", fork: "copied",    export: "read" },
  stop:          { edit: "abandoned", fork: "copied",    export: "omitted" },
  attempt:       { edit: "abandoned", fork: "copied",    export: "omitted" },
  takeover:      { edit: "abandoned", fork: "copied",    export: "omitted" },
  postponed:     { edit: "abandoned", fork: "omitted",   export: "omitted" },
  erasures:      { edit: "abandoned", fork: "omitted",   export: "omitted" },
  approvals:     { edit: "abandoned", fork: "omitted",   export: "omitted" },
  "turn-end":    { edit: "abandoned", fork: "copied",    export: "read" },
  question:      { edit: "withCall",  fork: "copied",    export: "read" },
  answer:        { edit: "withCall",  fork: "copied",    export: "read" },
  "tool-result": { edit: "withCall",  fork: "copied",    export: "read" },
  job:           { edit: "withCall",  fork: "rewritten", export: "read" },
  jobs:          { edit: "withCall",  fork: "rewritten", export: "read" },
  report:        { edit: "abandoned", fork: "rewritten", export: "omitted" },
  title:         { edit: "ifCurrent", fork: "omitted",   export: "omitted" },
  feedback:      { edit: "ifCurrent", fork: "omitted",   export: "omitted" },
  details:       { edit: "abandoned", fork: "omitted",   export: "omitted" },
  original:      { edit: "abandoned", fork: "copied",    export: "read" },
  rewind:        { edit: "abandoned", fork: "omitted",   export: "omitted" },
  branch:        { edit: "abandoned", fork: "rewritten", export: "omitted" },
  copying:       { edit: "abandoned", fork: "omitted",   export: "omitted" },
  copied:        { edit: "abandoned", fork: "omitted",   export: "omitted" },
  deleted:       { edit: "abandoned", fork: "omitted",   export: "omitted" },
  seat:          { edit: "abandoned", fork: "omitted",   export: "omitted" },
} as const satisfies Record<EntryKind, EntryFate>;

/** An export reads no field of the state. A fork folds the entries that it has copied, and then treats its state as an edit does. */
interface FieldFate {
  /** `restored`: the field gets the value that it had at the cut. */
  readonly edit: "restored" | "erased" | "kept";
  /** A field is `kept` only if it holds nothing of the user, and a repeated deletion needs it. */
  readonly deletion: "erased" | "kept";
}

// oxfmt-ignore
const FIELDS = {
  messages:    { edit: "restored", deletion: "erased" },
  waiting:     { edit: "restored", deletion: "erased" },
  summary:     { edit: "restored", deletion: "erased" },
  lessons:     { edit: "restored", deletion: "erased" },
  unread:      { edit: "restored", deletion: "erased" },
  lastTurn:    { edit: "restored", deletion: "erased" },
  lastContext: { edit: "restored", deletion: "erased" },
  speaker:     { edit: "restored", deletion: "erased" },
  turn:        { edit: "erased",   deletion: "erased" },
  definitions: { edit: "erased",   deletion: "erased" }, // they may be stored in abandoned entries, which a fork does not copy
  questions:   { edit: "kept",     deletion: "erased" }, // the edit's own entries withdraw those of abandoned calls
  jobs:        { edit: "kept",     deletion: "erased" }, // the edit's own entries cancel those of abandoned calls
  continuable: { edit: "kept",     deletion: "erased" },
  title:       { edit: "kept",     deletion: "erased" },
  details:     { edit: "kept",     deletion: "erased" },
  promptedAt:  { edit: "kept",     deletion: "erased" },
  receipts:    { edit: "kept",     deletion: "erased" },
  edits:       { edit: "kept",     deletion: "erased" },
  copying:     { edit: "kept",     deletion: "erased" },
  origin:      { edit: "kept",     deletion: "erased" },
  caller:      { edit: "kept",     deletion: "erased" },
  deadLetters: { edit: "kept",     deletion: "erased" }, // the retry of an abandoned turn does nothing
  erasures:    { edit: "kept",     deletion: "erased" }, // the deletion stores them again after its own entry
  fileBytes:   { edit: "kept",     deletion: "erased" },
  seat:        { edit: "kept",     deletion: "erased" },
  deletedAt:   { edit: "kept",     deletion: "kept" },
  colleagues:  { edit: "kept",     deletion: "kept" },
  deletedJobs: { edit: "kept",     deletion: "kept" },
} as const satisfies Record<string, FieldFate>;

type Field = keyof typeof FIELDS;

type RowsWith<Table, Fate> = {
  [Row in keyof Table]: Table[Row] extends Fate ? Row : never;
}[keyof Table];

/** The kinds of entries that have a fate. */
export type KindsWith<Fate extends Partial<EntryFate>> = RowsWith<typeof ENTRIES, Fate>;

/** The fields of the state that have a fate. */
export type FieldsWith<Fate extends Partial<FieldFate>> = RowsWith<typeof FIELDS, Fate>;

/** One function for each kind of entry that has a fate. */
export type EntryHandlers<Fate extends Partial<EntryFate>, Result> = {
  readonly [Kind in KindsWith<Fate>]: (
    entry: Extract<
      ConversationEntry,
      { type: Kind extends ConversationEntry["type"] ? Kind : "note" }
    >,
  ) => Result;
};

function kindOf(entry: ConversationEntry): EntryKind {
  if (entry.type !== "note") return entry.type;
  return entry.mark ?? ("command" in entry ? "details" : "step");
}

/** Looks up an entry's row. Returns undefined for a kind that a later release has added. */
export function fateOf(entry: ConversationEntry): EntryFate | undefined {
  return ENTRIES[kindOf(entry)];
}

/** Calls the handler for an entry's kind, if there is one. */
export function handle<Result>(
  handlers: { readonly [Kind in EntryKind]?: (entry: never) => Result },
  entry: ConversationEntry,
): Result | undefined {
  return handlers[kindOf(entry)]?.(entry as never);
}

/** Lists the fields of the state that an operation treats in one way. */
export function fieldsThat<Operation extends keyof FieldFate>(
  operation: Operation,
  fate: FieldFate[Operation],
): string[] {
  return Object.keys(FIELDS).filter((field) => FIELDS[field as Field][operation] === fate);
}

/** Erases the state of a deleted conversation, including a later release's fields. The call compiles only if each field has its row. */
export function erase<State extends object>(
  state: State & Record<Exclude<keyof State, Field>, "needs a row in FIELDS">,
): void {
  const kept = fieldsThat("deletion", "kept");
  for (const field of Object.keys(state))
    if (!kept.includes(field)) Reflect.deleteProperty(state, field);
}
