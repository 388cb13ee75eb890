import { inflateSync } from "node:zlib";
import { bytesOf, textIn, type Attachment } from "./attachment.ts";
import { referenceOf } from "./file-reference.ts";

/** Estimates of the tokens that an attachment adds to a model's input. */
export interface AttachmentTokens {
  /** The likely count. Used for the context window, for rate limits, and when a provider reports no usage. */
  readonly likely: number;
  /** The tokens that a budget reserves for a file. For an image it depends on the model. */
  readonly most?: number;
}

// Anthropic counts width × height / 750 and scales down to 1,600 tokens, or to 4,784 for its newest models. Gemini counts 258 a tile,
// or 1,120 an image. OpenAI counts 170 a tile of 512 pixels, or up to 2.46 a patch of 32.
const PIXELS_PER_TOKEN = 750;
const SMALL_IMAGE = 258;
const LARGE_IMAGE = 1_600;
// Tokens per PDF page. Providers read a page as text and as an image, and Anthropic counts 1,500 to 3,000 tokens for the text alone.
const PAGE = { likely: 2_000, most: 4_600 };
// Gemini counts 32 tokens a second of sound and about 300 of video. OpenAI counts 10, at up to 16 times the price of text.
const SECOND_OF_SOUND = { likely: 32, most: 160 };
const SECOND_OF_VIDEO = { likely: 300, most: 600 };
/** The size that is assumed for one page of a document whose pages cannot be counted. */
const BYTES_PER_PAGE = 50_000;
const UNSEEN = { pages: 10, seconds: 120 };
/** The bytes searched for an image's dimensions. They are in the header, which in a JPEG follows the metadata. */
const IMAGE_HEAD = 1024 * 1024;
const MAX_INFLATED = 16 * 1024 * 1024;

/** The pixel size and page count by which providers price and limit a file. Missing for a URL, or if the bytes do not show them. */
export interface Extent {
  readonly size?: Size | undefined;
  readonly pages?: number | undefined;
}

interface Size {
  readonly width: number;
  readonly height: number;
}

const extents = new WeakMap<Attachment, Extent>();

/** Reads a picture's size from its header, or counts the pages of a document. */
export function extentOf(attachment: Attachment): Extent {
  const extent = extents.get(attachment) ?? readExtent(attachment);
  if (Object.isFrozen(attachment)) extents.set(attachment, extent);
  return extent;
}

function readExtent({ mediaType, data }: Attachment): Extent {
  if (data === undefined || /^(?:audio|video)\//.test(mediaType)) return {};
  if (!mediaType.startsWith("image/")) return { pages: pagesOf(bytesOf(data)) || undefined };
  const [width, height] = sidesOf(bytesOf(data.slice(0, IMAGE_HEAD))) ?? [];
  return width && height ? { size: { width, height } } : {};
}

const known = new WeakMap<Attachment, AttachmentTokens>();

/** Estimates what providers charge for an attachment: by its pixels, pages or seconds, not by its bytes. */
export function attachmentTokens(attachment: Attachment): AttachmentTokens {
  const tokens = known.get(attachment) ?? referenceOf(attachment)?.tokens ?? measure(attachment);
  if (Object.isFrozen(attachment)) known.set(attachment, tokens);
  return tokens;
}

/** Sums the likely tokens of several attachments. */
export function tokensOfAll(list: readonly Attachment[] = []): number {
  return list.reduce((sum, one) => sum + attachmentTokens(one).likely, 0);
}

function measure(attachment: Attachment): AttachmentTokens {
  const { mediaType, data } = attachment;
  const isImage = mediaType.startsWith("image/") && !mediaType.includes("+");
  const bytes =
    data === undefined ? undefined : bytesOf(isImage ? data.slice(0, IMAGE_HEAD) : data);
  if (bytes && textIn(attachment) !== undefined)
    return times(bytes.length, { likely: 1 / 4, most: 1 });
  if (mediaType.startsWith("image/")) return ofImage(extentOf(attachment).size);
  if (mediaType.startsWith("audio/")) {
    return times(bytes ? bytes.length / bytesPerSecond(bytes) : UNSEEN.seconds, SECOND_OF_SOUND);
  }
  if (mediaType.startsWith("video/")) {
    return times(bytes ? bytes.length / 125_000 : UNSEEN.seconds, SECOND_OF_VIDEO);
  }
  if (bytes === undefined) return times(UNSEEN.pages, PAGE);
  return times(extentOf(attachment).pages ?? Math.ceil(bytes.length / BYTES_PER_PAGE), PAGE);
}

function times(count: number, { likely, most }: Required<AttachmentTokens>): AttachmentTokens {
  return { likely: Math.ceil(count * likely), most: Math.ceil(count * most) };
}

function ofImage(size: Size | undefined): AttachmentTokens {
  const tokens = size ? Math.ceil((size.width * size.height) / PIXELS_PER_TOKEN) : Infinity;
  return { likely: Math.max(SMALL_IMAGE, Math.min(tokens, LARGE_IMAGE)) };
}

/** Reads the width and height from the header of a PNG, GIF, WebP or JPEG. */
function sidesOf(bytes: Buffer): readonly [number, number] | undefined {
  if (bytes.length < 30) return undefined;
  const says = (at: number, text: string) =>
    bytes.toString("latin1", at, at + text.length) === text;
  if (says(12, "IHDR")) return [bytes.readUInt32BE(16), bytes.readUInt32BE(20)];
  if (says(0, "GIF8")) return [bytes.readUInt16LE(6), bytes.readUInt16LE(8)];
  if (says(8, "WEBPVP8X")) return [bytes.readUIntLE(24, 3) + 1, bytes.readUIntLE(27, 3) + 1];
  if (says(8, "WEBPVP8 "))
    return [bytes.readUInt16LE(26) & 0x3fff, bytes.readUInt16LE(28) & 0x3fff];
  if (says(8, "WEBPVP8L")) {
    const bits = bytes.readUInt32LE(21);
    return [(bits & 0x3fff) + 1, ((bits >> 14) & 0x3fff) + 1];
  }
  if (!says(0, "\xFF\xD8")) return undefined;
  for (let at = 2; at + 9 < bytes.length && bytes[at] === 0xff;) {
    const marker = bytes[at + 1]!;
    if (marker >= 0xc0 && marker <= 0xc3)
      return [bytes.readUInt16BE(at + 7), bytes.readUInt16BE(at + 5)];
    at += marker === 0xff ? 1 : 2 + bytes.readUInt16BE(at + 2); // fill bytes may precede a marker
  }
  return undefined;
}

const pagesIn = (text: string): number => text.match(/\/Type\s{0,9}\/Page\b/g)?.length ?? 0;

/** Counts the page objects of a PDF, including those in compressed object streams. Returns 0 if none is readable, as when encrypted. */
function pagesOf(bytes: Buffer): number {
  let pages = pagesIn(bytes.toString("latin1"));
  let room = MAX_INFLATED;
  for (let at = bytes.indexOf("/ObjStm"); at >= 0 && room > 0;) {
    const keyword = bytes.indexOf("stream", at);
    const start = keyword < 0 ? -1 : bytes.indexOf("\n", keyword);
    const end = start < 0 ? -1 : bytes.indexOf("endstream", start);
    if (end < 0) break;
    try {
      const objects = inflateSync(bytes.subarray(start + 1, end), { maxOutputLength: room });
      room -= Math.max(objects.length, 4_096);
      pages += pagesIn(objects.toString("latin1"));
    } catch {
      break;
    }
    at = bytes.indexOf("/ObjStm", end);
  }
  return pages;
}

/** MP3 bit rates in kbit/s, by the index in the header of a Layer III frame. */
const MPEG_1 = [0, 32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320];
const MPEG_2 = [0, 8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160];
/** The assumed bytes per second of speech in Opus or AAC. Music and lossless formats have more, so their duration is overestimated. */
const COMPRESSED = 4_000;

/** Reads the data rate from the header of a WAV file, or from the first frame of an MP3. */
function bytesPerSecond(bytes: Buffer): number {
  if (bytes.length < 44) return COMPRESSED;
  if (bytes.toString("latin1", 8, 12) === "WAVE") {
    const format = bytes.indexOf("fmt ");
    const rate = format < 0 || format + 20 > bytes.length ? 0 : bytes.readUInt32LE(format + 16);
    return Math.max(rate, COMPRESSED);
  }
  const tagged = bytes.toString("latin1", 0, 3) === "ID3";
  const at = tagged ? 10 + bytes.subarray(6, 10).reduce((size, part) => size * 128 + part, 0) : 0;
  const [sync, version = 0, rate = 0] = bytes.subarray(at, at + 3);
  if (sync !== 0xff || (version & 0xe6) !== 0xe2) return COMPRESSED;
  return ((version & 0x08 ? MPEG_1 : MPEG_2)[rate >> 4] ?? 0) * 125 || COMPRESSED;
}
