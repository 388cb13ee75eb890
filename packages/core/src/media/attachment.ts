import { MeshError, quote } from "../base/errors.ts";
import { referenceOf } from "./file-reference.ts";
import { sniffedType } from "./signatures.ts";
import { TEXT_TYPE, inUtf8, readText, type FileText } from "./text-file.ts";

/**
 * An image, a PDF, a sound or a text file for a model: `{ mediaType: "image/png", data: await readFile("shot.png") }`. It is plain
 * data. Put it into the `attachments` of a prompt or a user's message, or anywhere into what a tool returns.
 */
export type Attachment = {
  /** Such as `image/png`, `application/pdf` or `audio/wav`. */
  readonly mediaType: string;
  /** The name of the file. */
  readonly name?: string;
  /** @internal The `detail` level at which OpenAI's models read an image, as requested by a caller of the gateway. */
  readonly detail?: string;
} & (
  | {
      /** The bytes, or their base64. */
      readonly data: Uint8Array | string;
      readonly url?: never;
    }
  | {
      /** An `https:` address that the provider fetches. Plexus never does. */
      readonly url: string;
      readonly data?: never;
    }
);

const MEDIA_TYPE = /^[a-z]+\/[\w.+-]{1,100}$/;
const DATA_URL = /^data:([^,;]*)(?:;[^,;]*)*?;base64,/i;
const ALIASES = new Map([
  ["image/jpg", "image/jpeg"],
  ["audio/mp3", "audio/mpeg"],
  ["audio/wave", "audio/wav"],
  ["audio/x-wav", "audio/wav"],
]);
const MAX_NAME = 200;
const UNKNOWN_TYPE = "application/octet-stream";

/** The attachments that {@link attachmentIn} has returned. They are frozen, so each file is checked once and not at every step. */
const checked = new WeakSet<object>();

/**
 * Normalizes an attachment for storing and sending: its bytes as base64, which survives both JSON and MessagePack, and the media type
 * detected from those bytes. If the value is not an attachment, returns a string that says why.
 */
export function attachmentIn(value: unknown): Attachment | string {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) {
    return "it is not { mediaType, data }";
  }
  if (checked.has(value)) return value as Attachment;
  const { mediaType: declared, name, detail, data, url } = value as Record<string, unknown>;
  if ((data === undefined) === (url === undefined)) return "it needs either data or url";
  if (name !== undefined && typeof name !== "string") return "its name is not a string";
  const source = data ?? url;
  const inline = typeof source === "string" ? DATA_URL.exec(source.slice(0, 300)) : null;
  let content: { data: string } | { url: string };
  if (inline !== null || data !== undefined) {
    const base64 = base64Of(inline ? (source as string).slice(inline[0].length) : data);
    if (base64 === undefined) return "its data is neither bytes nor base64";
    if (base64 === "") return "its data is empty";
    content = { data: base64 };
  } else if (typeof url === "string" && URL.parse(url)?.protocol === "https:") content = { url };
  else return "its url is not an https: address";
  const said = typeOf(inline?.[1]) ?? typeOf(declared);
  // Prefer the type detected from the bytes, because providers refuse a JPEG that is declared as a PNG.
  const shown = "data" in content && !TEXT_TYPE.test(said ?? "") && sniffedType(content.data);
  const untyped = { mediaType: UNKNOWN_TYPE, ...(name && { name }), ...content };
  const isText = () => !declared && textOf(untyped) !== undefined;
  const mediaType = shown || (said ?? (isText() ? UNKNOWN_TYPE : undefined));
  if (mediaType === undefined) return `its mediaType is ${quote(declared)}, not one like image/png`;
  const charset = charsetOf(inline?.[0]) ?? charsetOf(declared);
  if (charset && "data" in content && TEXT_TYPE.test(mediaType)) {
    content = { data: inUtf8(content.data, charset) };
  }
  const made = {
    mediaType,
    ...(name && { name: name.slice(0, MAX_NAME) }),
    ...(typeof detail === "string" && { detail }),
    ...content,
  };
  checked.add(Object.freeze(made));
  return made;
}

/** Normalizes attachments with {@link attachmentIn}. Throws `INVALID_INPUT`, with `owner` in the message. */
export function checkAttachments(list: readonly Attachment[], owner: string): Attachment[] {
  if (!Array.isArray(list)) {
    throw new MeshError("INVALID_INPUT", `The attachments of ${owner} must be an array.`);
  }
  return list.map((one, i) => {
    const read = attachmentIn(one);
    if (typeof read !== "string") return read;
    throw new MeshError("INVALID_INPUT", `Attachment ${i + 1} of ${owner}: ${read}.`);
  });
}

/** Returns the content of a text file, or undefined if the file is not text or cannot be decoded. */
export function textIn(attachment: Attachment): string | undefined {
  const read = textOf(attachment);
  return read && "text" in read ? read.text : undefined;
}

/** Returns why a text file cannot be decoded, or undefined if the file is decodable or is not text. */
export function textProblem(attachment: Attachment): string | undefined {
  const read = textOf(attachment);
  return read && "problem" in read ? read.problem : undefined;
}

function textOf(attachment: Attachment): FileText | undefined {
  const { data } = attachment;
  if (data === undefined) return undefined;
  // Four characters of base64 hold three bytes.
  const beginning = (bytes: number) => bytesOf(data.slice(0, 2 * bytes)).subarray(0, bytes);
  return readText(attachment, (most) => (most === undefined ? bytesOf(data) : beginning(most)));
}

/** Describes an attachment briefly: `shot.png, image/png, 300 KB`. A URL is omitted, because it may hold a secret. */
export function describeAttachment(attachment: Attachment): string {
  const { name, mediaType, url } = attachment;
  const size = url === undefined ? formatBytes(attachmentBytes(attachment)) : "by URL";
  return [name, mediaType, size].filter(Boolean).join(", ");
}

/** Appends a line that describes each attachment to a text. */
export function withAttachmentLines(text: string, list: readonly Attachment[] = []): string {
  const lines = list.map((one) => `[Attachment: ${describeAttachment(one)}]`);
  return [text, ...lines].filter(Boolean).join("\n");
}

export function bytesOf(data: Uint8Array | string): Buffer {
  return typeof data === "string"
    ? Buffer.from(data, "base64")
    : Buffer.from(data.buffer, data.byteOffset, data.byteLength);
}

/** Returns the size in bytes of an inline or referenced file, and 0 for a URL. */
export function attachmentBytes(attachment: Attachment): number {
  const { data } = attachment;
  if (typeof data === "string") return Buffer.byteLength(data, "base64");
  return data?.byteLength ?? referenceOf(attachment)?.bytes ?? 0;
}

function formatBytes(bytes: number): string {
  if (bytes < 1_000) return `${bytes} bytes`;
  return bytes < 1e6 ? `${Math.round(bytes / 1e3)} KB` : `${(bytes / 1e6).toFixed(1)} MB`;
}

function typeOf(given: unknown): string | undefined {
  if (typeof given !== "string") return undefined;
  const type = given.split(";", 1)[0]!.trim().toLowerCase();
  return MEDIA_TYPE.test(type) || type === "image/*" ? (ALIASES.get(type) ?? type) : undefined;
}

function charsetOf(given: unknown): string | undefined {
  return typeof given === "string" ? /;\s*charset="?([\w-]+)/i.exec(given)?.[1] : undefined;
}

/** Converts data to the base64 that providers accept: padded, and on one line. */
function base64Of(data: unknown): string | undefined {
  if (data instanceof Uint8Array) return bytesOf(data).toString("base64");
  if (data instanceof ArrayBuffer) return Buffer.from(data).toString("base64");
  if (typeof data !== "string") {
    // Accept the form in which JSON.stringify writes a Buffer.
    const { type, data: numbers } = (data ?? {}) as { type?: unknown; data?: unknown };
    const isBuffer = type === "Buffer" && Array.isArray(numbers);
    return isBuffer ? Buffer.from(numbers as number[]).toString("base64") : undefined;
  }
  const end = data.search(/[^A-Za-z0-9+/]/);
  if (data.length % 4 === 0 && (end < 0 || /^={1,2}$/.test(data.slice(end)))) return data;
  if (/[^\w+/=\r\n-]|=[^=\r\n]/.test(data)) return undefined;
  return Buffer.from(data, "base64").toString("base64");
}
