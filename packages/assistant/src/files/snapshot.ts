import type { Attachment, MessageEntry, StoredSnapshot } from "@plexus/core";
import { decodeParts, encodeParts } from "@plexus/workflow";
import { z } from "zod";
import type { ConversationState } from "../log/state.ts";
import { admissionEffect, recordOf } from "../log/transcript.ts";
import { isResult, mapFiles, mapHolders, type Holder } from "./holders.ts";
import { noteFile, withReferences, type OnReference } from "./references.ts";

/* docs/internals/conversation.md explains the stored form. */

/** In snapshots up to 0.10.0, `unchecked` names the effect of the `before` checks that a file's message still awaited. */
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
  const portable = mapHolders(state, (holder) => (isResult(holder) ? wrapped(holder) : holder));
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
 * Replaces a {@link Marked} file by a placeholder if the log has a result of its checks without
 * `sawFiles`. Those checks got only the file's stand-in, so no model may get the file.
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
      return checked.has(unchecked) || awaitsChecks(state, holder) ? file : noteFile(file);
    }),
  );
}

/** True for a message that has yet to pass the `before` checks. */
function awaitsChecks({ turn }: ConversationState, holder: Holder): boolean {
  const { type, id, guarded } = holder as Partial<MessageEntry>;
  if (type !== "message" || !guarded) return false;
  return !turn || !recordOf(turn, admissionEffect(id!));
}

function wrapped(result: Holder): Holder {
  const { output, attachments = [], ...rest } = result;
  // An output that imitates the wrapper is wrapped too, so a tool cannot forge a reference.
  if (attachments.length === 0 && !isWrapped(output)) return result;
  return { ...rest, output: { result: output, storedFiles: attachments } };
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
