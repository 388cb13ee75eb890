import { referenceOf, type Attachment, type MessageEntry, type StoredSnapshot } from "@plexus/core";
import { decodeParts, encodeParts } from "@plexus/workflow";
import { z } from "zod";
import type { ConversationState } from "../log/state.ts";
import { admissionEffect, recordOf } from "../log/transcript.ts";
import { isResult, mapFiles, mapHolders, type Holder } from "./holders.ts";
import { missingNote, noteFile, standIn, withReferences, type OnReference } from "./references.ts";

/* docs/internals/conversation.md explains the stored form. */

/** A file in a snapshot. `unchecked` is set if its message still awaited the `before` checks, and names that check's effect. */
type Marked = Attachment & { readonly unchecked?: string };

const count = z.number().nonnegative();
const tokens = z.object({ likely: count, most: count.optional() });
const stored = z.object({ at: count, digest: z.string(), bytes: count, tokens });
/** A snapshot stores the references of a result inside its `output`. */
const wrappedOutput = z.object({
  result: z.unknown(),
  storedFiles: z.array(z.looseObject({ mediaType: z.string() })).refine((files) => {
    return files.every(
      (one) => typeof one["data"] === "string" || stored.safeParse(one["stored"]).success,
    );
  }),
});

/** Encodes a state as the parts of a snapshot. Throws `UNENCODABLE`. */
export function encodeState(state: ConversationState, maxPartBytes: number): Uint8Array[] {
  const portable = mapHolders(state, (holder) => {
    if (isResult(holder)) return wrapped(holder);
    const unchecked = pendingAdmission(state, holder);
    const marked = (file: Attachment): Marked => ({ ...file, ...(unchecked && { unchecked }) });
    return mapFiles(holder, (file) => (referenceOf(file) ? standIn(marked(file)) : file));
  });
  return encodeParts([portable], maxPartBytes);
}

/** Decodes a snapshot of any release. Files inside it become references to the snapshot. Throws `BAD_MESSAGE`. */
export function decodeState(
  snapshot: StoredSnapshot,
  onReference?: OnReference,
): ConversationState {
  const state = mapHolders(decodeParts(snapshot.parts)[0] as ConversationState, unwrapped);
  return withReferences(state, snapshot.position + 1, onReference);
}

/**
 * Replaces a file by a placeholder if a host of an earlier release ran the `before` checks without the file's real content, so that no
 * model gets the file unchecked.
 * @param checked the effect names of the checks since the snapshot that did get the real files
 */
export function withoutUnchecked(
  state: ConversationState,
  checked: ReadonlySet<string | undefined>,
): ConversationState {
  return mapHolders(state, (holder) =>
    mapFiles(holder, (marked: Marked) => {
      const { unchecked, ...file } = marked;
      if (unchecked === undefined) return marked;
      return checked.has(unchecked) || pendingAdmission(state, holder) ? file : noteFile(file);
    }),
  );
}

/** The effect name of the `before` checks that a message has yet to pass. Undefined if the message awaits no checks. */
function pendingAdmission({ turn }: ConversationState, holder: Holder): string | undefined {
  const { type, id, guarded } = holder as Partial<MessageEntry>;
  if (type !== "message" || !guarded) return undefined;
  const effect = admissionEffect(id!);
  return turn && recordOf(turn, effect) ? undefined : effect;
}

function wrapped(result: Holder): Holder {
  const { output, attachments = [], ...rest } = result;
  // An output that imitates the wrapper is wrapped too, so a tool cannot forge a reference.
  if (attachments.length === 0 && !isWrapped(output)) return result;
  const note = attachments.map(missingNote).join("\n");
  return { ...rest, output: { result: output, note, storedFiles: attachments } };
}

function unwrapped(holder: Holder): Holder {
  if (!isResult(holder) || !isWrapped(holder.output)) return holder;
  const { result: output, storedFiles: attachments } = holder.output;
  const files = attachments.length > 0 && { attachments };
  return { ...holder, output, ...files };
}

function isWrapped(output: unknown): output is { result: unknown; storedFiles: Attachment[] } {
  return "storedFiles" in Object(output) && wrappedOutput.safeParse(output).success;
}
