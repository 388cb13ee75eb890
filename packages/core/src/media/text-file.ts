import { PieceDecoder } from "./piece-decoder.ts";

/** The content of a text file, or the sentence that says why it cannot be read. */
export type FileText = { readonly text: string } | { readonly problem: string };

export const TEXT_TYPE = /^text\/|[/+](?:json|xml|yaml|toml|x-ndjson|javascript|sql)$/;
const MEDIA = /^(?:image|audio|video)\/|\/pdf$/;
const SAMPLE_BYTES = 4_096;
/** A log may have a few control characters. UTF-16 that is read as UTF-8 has one in every second byte. */
const MAX_CONTROL_SHARE = 0.1;

class Undecodable extends Error {}

/**
 * Decodes a file that holds text. Returns undefined for any other file. Browsers report a CSV file as `application/vnd.ms-excel`, and
 * know no type for many others, so the first bytes decide unless the type names a text or a medium.
 */
export function readText(
  { mediaType, name = "The file" }: { readonly mediaType: string; readonly name?: string },
  read: (most?: number) => Uint8Array,
): FileText | undefined {
  const isDeclared = TEXT_TYPE.test(mediaType);
  if (!isDeclared && MEDIA.test(mediaType)) return undefined;
  const sample = read(SAMPLE_BYTES);
  const isMarked = ["fffe", "feff"].includes(Buffer.from(sample.subarray(0, 2)).toString("hex"));
  const controls = sample.filter(isControl).length;
  if (!isDeclared && !isMarked && controls > 0 && !isBareUtf16(sample)) return undefined;
  const decoder = new PieceDecoder(name, (message) => new Undecodable(message));
  try {
    const text = decoder.take(read()) + decoder.end();
    if (isMarked || controls <= sample.length * MAX_CONTROL_SHARE) return { text };
    const problem = `${name} is full of control characters, as UTF-16 is without its mark at the beginning. Save it as UTF-8.`;
    return { problem };
  } catch (error) {
    if (error instanceof Undecodable) return { problem: error.message };
    throw error;
  }
}

/** True for a control character that text files lack. Backspace, white space and the escape of color codes do occur in text. */
function isControl(byte: number): boolean {
  return byte < 0x08 || (byte > 0x0d && byte < 0x20 && byte !== 0x1b);
}

/** Detects UTF-16 without a byte order mark: the alphabets from Latin to Arabic have a high byte below 8. */
function isBareUtf16(sample: Uint8Array): boolean {
  return [0, 1].some((high) =>
    sample.every((byte, at) => {
      if (at % 2 !== high) return true;
      return byte === 0 ? !isControl(sample[at ^ 1] ?? 0) : byte < 0x08;
    }),
  );
}
