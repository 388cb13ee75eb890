import { randomInt } from "node:crypto";
import { stripVTControlCharacters, styleText } from "node:util";

/**
 * A placeholder for the escape character of this command's own colors, until a text is written. It is a private-use character, chosen at
 * random for each process, so the author of an untrusted text cannot forge it.
 */
const OWN = String.fromCodePoint(0xf_0000 + randomInt(0xfffe));
const OWN_STYLE = new RegExp(`${OWN}(?=\\[[\\d;]*m)`, "gu");
/** Control characters other than LF, CRLF and tab, and bidi controls. U+009B alone begins an escape sequence, as ESC [ does. */
const STEERING =
  // oxlint-disable-next-line no-control-regex -- that is what it is about
  /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f-\u009f\u2028\u2029]|\r(?!\n)|\p{Bidi_Control}/gu;

/** The original `write` of stdout, once other output is diverted. */
let ownWrite: typeof process.stdout.write | undefined;

/** Text in a colour, unless stdout is no terminal or NO_COLOR is set. */
export function paint(format: Parameters<typeof styleText>[0], text: string): string {
  const [begin = "", end = ""] = styleText(format, "\0", { stream: process.stdout }).split("\0");
  return `${ownStyle(begin)}${text}${ownStyle(end)}`;
}

/** Marks the color sequences in a text as trusted, so that they reach the terminal. */
export function ownStyle(text: string): string {
  // oxlint-disable-next-line no-control-regex -- that is what it is about
  return text.replaceAll(/\u001b(?=\[[\d;]*m)/g, OWN);
}

/** Makes untrusted text safe for a terminal: control characters and bidi controls are shown as escape codes. */
export function escapeControls(text: string): string {
  return text.replaceAll(STEERING, (char) => {
    const code = char.codePointAt(0)!.toString(16);
    return code.length > 2 ? `\\u${code.padStart(4, "0")}` : `\\x${code.padStart(2, "0")}`;
  });
}

/**
 * Prepares a text for `out`: control characters are escaped for a terminal, and left as they are for a pipe or a file. Restores this
 * command's own colors.
 */
export function shownAt(out: NodeJS.WritableStream, text: string): string {
  const isTerminal = "isTTY" in out && out.isTTY === true;
  return (isTerminal ? escapeControls(text) : text).replaceAll(OWN_STYLE, "\u001b");
}

/** Writes a text as {@link shownAt} prepares it. Returns false if the stream's buffer is full. */
export function write(out: NodeJS.WritableStream, text: string): boolean {
  const shown = shownAt(out, text);
  return out === process.stdout && ownWrite ? ownWrite(shown) : out.write(shown);
}

/** From now on, only {@link write} reaches stdout. All other output goes to stderr, such as the `console.log` of a user's module. */
export function divertForeignOutput(): void {
  const { stdout, stderr } = process;
  const own = (ownWrite ??= stdout.write.bind(stdout));
  // A caller writes an empty text to wait until stdout is flushed.
  stdout.write = ((...args: Parameters<typeof own>) =>
    args[0] === "" ? own(...args) : stderr.write(...args)) as typeof own;
}

/** The visible characters of a text, without its color codes. */
export function visible(text: string): string {
  return stripVTControlCharacters(text.replaceAll(OWN_STYLE, "\u001b"));
}
