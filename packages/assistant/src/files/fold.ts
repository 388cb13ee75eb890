import type { ConversationEntry, StoredThread } from "@plexus/core";
import { decodeEvents, type Recorded } from "@plexus/workflow";
import { apply, digestOf, readState, type ConversationState } from "../log/state.ts";
import { filesIn } from "./holders.ts";
import { countFiles } from "./limits.ts";
import { withReferences, type OnReference } from "./references.ts";
import { decodeState, withoutUnchecked } from "./snapshot.ts";

/** Reads the state that a host works with, in which files are references. Throws `BAD_MESSAGE`. */
export function readHostState(stored: StoredThread, onReference?: OnReference): ConversationState {
  const { snapshot, records } = stored;
  const state = snapshot
    ? decodeState(snapshot, onReference)
    : readState({ snapshot, records: [] });
  if (state.fileBytes === undefined) countFiles(state, filesIn(state));
  const checked = new Set<string | undefined>();
  let before = snapshot?.position ?? 0;
  for (const recorded of decodeEvents<ConversationEntry>(records)) {
    applyWithReferences(state, recorded, before, onReference);
    if ("sawFiles" in recorded.event) checked.add(recorded.event.effect);
    before = recorded.position;
  }
  return withoutUnchecked(state, checked);
}

/** Applies an entry with references in place of its files, and returns the entry in that form. */
export function applyWithReferences<E extends ConversationEntry>(
  state: ConversationState,
  recorded: Recorded<E>,
  before: number,
  onReference?: OnReference,
): E {
  const { event: whole, position } = recorded;
  const event = withReferences(whole, position, onReference);
  apply(state, { ...recorded, event }, before);
  // Do not count a question's files: they are copies of the files of the message that awaits approval.
  if (event.type !== "question") countFiles(state, filesIn(event));
  // Deduplication compares a resent message by its file contents, so use the original message rather than the one with references.
  if (whole.type === "message" && event !== whole)
    state.receipts.set(whole.id, [before, digestOf(whole), recorded.at]);
  return event;
}
