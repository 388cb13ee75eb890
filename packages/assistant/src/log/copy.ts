import { MeshError, type ConversationEntry } from "@plexus/core";
import { markedNote } from "./notes.ts";

/** Where a conversation that began with an import or a fork has come from. */
export interface Origin {
  /** Distinguishes a retry of the same import or fork from a different one. */
  readonly digest: string;
  /** For a fork: the thread of the original conversation, whose budget the fork shares. */
  readonly budgetOf?: string;
}

interface Copied {
  /** Set while an import or a fork has stored only a part of its entries. */
  copying?: true;
  origin?: Origin;
}

/** Marks a copy as incomplete. It is the first entry of an import or a fork, and ends each of its writes except the final one. */
export const COPYING = markedNote<null>("copying").of(null);

/** The last entry of an import or a fork. */
export const COPIED = markedNote<Origin>("copied");

/** Applies a `copying` or `copied` note to the state. */
export function applyCopyMark(state: Copied, entry: ConversationEntry): void {
  if (entry.type !== "note") return;
  if (entry.mark === "copying") state.copying = true;
  const origin = COPIED.in(entry);
  if (origin === undefined) return;
  delete state.copying;
  state.origin = origin;
}

/** Whether a log ends in an unfinished import or fork. `entries` are the log's newest entries, oldest first. */
export function isUnfinished(entries: readonly { readonly event: ConversationEntry }[]): boolean {
  const last = entries.findLast(({ event }) => event.type !== "note" || event.mark)?.event;
  return last?.type === "note" && last.mark === "copying";
}

/** Throws `CONFLICT` if an import or a fork into the conversation is unfinished. */
export function assertCopyComplete({ copying }: Copied): void {
  if (!copying) return;
  const text =
    "An import or a fork into this conversation has not ended. Wait for it, repeat it, or delete the conversation.";
  throw new MeshError("CONFLICT", text, { retryable: false });
}
