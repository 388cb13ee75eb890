import { notUtf8 } from "./decode-text.ts";

/** The content of a text file, or the sentence that says why it cannot be read. */
export type FileText = { readonly text: string } | { readonly problem: string };

export const TEXT_TYPE = /^text\/|[/+](?:json|xml|yaml|toml|x-ndjson|javascript|sql)$/;
const TEXT_NAME = /\.(?:csv|tsv|txt)$/i;
const MEDIA = /^(?:image|audio|video)\/|\/pdf$/;
const SAMPLE_BYTES = 4_096;
/** A log may have a few control characters. UTF-16 that is read as UTF-8 has one in every second byte. */
const MAX_CONTROL_SHARE = 0.1;
/** Stored conversations hold files in UTF-16 whose charset only their byte order mark states. */
const STORED_CHARSETS = new Map([
  ["fffe", "utf-16le"],
  ["feff", "utf-16be"],
]);

/**
 * Decodes a file that holds text. Returns undefined for any other file. Browsers report a CSV file as `application/vnd.ms-excel`, and
 * know no type for many others, so the first bytes decide unless the type or the name says what the file is.
 */
export function readText(
  { mediaType, name = "The file" }: { readonly mediaType: string; readonly name?: string },
  read: (most?: number) => Buffer,
): FileText | undefined {
  if (MEDIA.test(mediaType) && !TEXT_TYPE.test(mediaType)) return undefined;
  const isDeclared = TEXT_TYPE.test(mediaType) || TEXT_NAME.test(name);
  const sample = read(SAMPLE_BYTES);
  const charset = markedCharset(sample);
  const beginning = new TextDecoder(charset).decode(sample);
  const controls = Buffer.from(beginning).filter(isControl).length;
  if (!isDeclared && charset === undefined && controls > 0) return undefined;
  const text = controls > sample.length * MAX_CONTROL_SHARE ? undefined : decoded(read(), charset);
  return text === undefined ? { problem: notUtf8(name) } : { text };
}

/**
 * Converts a file to UTF-8 from the charset that its media type states, because an attachment's
 * type is stored without parameters. If that fails, the bytes stay for `readText` to judge.
 */
export function inUtf8(base64: string, charset: string): string {
  if (/^utf-?8$/i.test(charset)) return base64;
  const bytes = Buffer.from(base64, "base64");
  // The label "utf-16" leaves the byte order to the mark.
  const text = decoded(bytes, markedCharset(bytes) ?? charset);
  return text ? Buffer.from(text).toString("base64") : base64;
}

function markedCharset(bytes: Buffer): string | undefined {
  return STORED_CHARSETS.get(bytes.toString("hex", 0, 2));
}

function decoded(bytes: Uint8Array, charset = "utf-8"): string | undefined {
  try {
    const decoder = new TextDecoder(charset, { fatal: true });
    // Without `stream`, some versions of Node.js read Windows-1252 as Latin-1, which lacks "€".
    return decoder.decode(bytes, { stream: true }) + decoder.decode();
  } catch {
    return undefined;
  }
}

/** True for a control character that text files lack. Backspace, white space and the escape of color codes do occur in text. */
function isControl(byte: number): boolean {
  return byte < 0x08 || (byte > 0x0d && byte < 0x20 && byte !== 0x1b);
}
