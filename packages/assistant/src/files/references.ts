import { createHash } from "node:crypto";
import {
  attachmentBytes,
  attachmentTokens,
  describeAttachment,
  type Attachment,
  type FileReference,
} from "@plexus/core";
import { mapFiles, mapHolders, withFilesApart } from "./holders.ts";

/** A smaller file stays in the state, as text does: reading it from the log would cost more than keeping it. */
const MIN_REFERENCED_BYTES = 8 * 1024;

/** Called for each file that is replaced by a reference. */
export type OnReference = (digest: string, file: Attachment) => void;

/** A reference in a snapshot up to 0.10.0. A user cannot send one, because `checkAttachments` drops unknown fields. */
type StandIn = Attachment & { readonly standsFor?: Attachment };

/**
 * Replaces the files in an entry or a state by references. Returns `value` itself if it has no such file.
 * @param at the {@link FileReference.at} of the new references
 */
export function withReferences<T>(value: T, at: number, onReference?: OnReference): T {
  const refer = (file: StandIn): Attachment => {
    if (file.standsFor) return file.standsFor;
    const bytes = attachmentBytes(file);
    if (file.data === undefined || bytes < MIN_REFERENCED_BYTES) return file;
    const { data: _, ...described } = file;
    const stored = { at, digest: fileDigest(file), bytes, tokens: attachmentTokens(file) };
    onReference?.(stored.digest, file);
    return referenceTo(described, stored);
  };
  return mapHolders(value, (holder) => {
    const apart = withFilesApart(holder);
    const referenced = mapFiles(apart, refer);
    return referenced === apart ? holder : referenced;
  });
}

/** Makes the attachment that has a reference in place of its data. */
function referenceTo(file: Pick<Attachment, "mediaType">, stored: FileReference): Attachment {
  return { ...file, stored } as unknown as Attachment;
}

/** Identifies a file that has its data, by its content and its name. */
export function fileDigest({ mediaType, name, detail, data = "" }: Attachment): string {
  const hash = createHash("sha256").update(JSON.stringify([mediaType, name, detail]));
  return hash.update(data).digest("base64url");
}

/** The sentence that a model reads in place of a file whose bytes the host does not have. */
export function missingNote(file: Attachment): string {
  return `[A file is attached here, but it cannot be shown to you now: ${describeAttachment(file)}. If you need it, say so.]`;
}

/** A text file that holds the {@link missingNote} of a file. */
export function noteFile(file: Attachment): Attachment {
  const data = Buffer.from(missingNote(file)).toString("base64");
  return { mediaType: "text/plain", ...(file.name && { name: file.name }), data };
}
