import { MeshError, truncateMiddle } from "@plexus/core";

/** The maximum number of characters that a model is shown at once. */
export const MAX_SHOWN = 24_000;
const MAX_LINE = 2_000;

/** Rejects a model's request with `INVALID_INPUT`. The text should tell the model what to do instead. */
export function refuse(text: string): never {
  throw new MeshError("INVALID_INPUT", text);
}

/** Shortens a long text to its beginning and its end. */
export function clipped(text: string, max: number): string {
  return truncateMiddle(text, max, ` [… ${text.length - max} characters left out …] `);
}

/** The leading rows that fit into `max` characters, and at least one. */
export function fitting(rows: readonly string[], max = MAX_SHOWN): string[] {
  let size = 0;
  const end = rows.findIndex((row) => (size += row.length + 1) > max);
  return rows.slice(0, end < 0 ? undefined : Math.max(end, 1));
}

/** Lines `from` to `to`, counted from 1, each prefixed with its number and a tab. */
export function numbered(lines: readonly string[], from: number, to: number): string[] {
  return lines
    .slice(from - 1, to)
    .map((line, i) => `${from + i}\t${clipped(line.replaceAll(/^\uFEFF|\r?\n$/g, ""), MAX_LINE)}`);
}

export function withLf(text: string): string {
  return text.replaceAll("\r\n", "\n");
}

/** Converts a model's text to the line ending that most lines of the file use. */
export function withBreaksOf(file: string, text: string): string {
  const all = file.split("\n").length - 1;
  if (all === 0) return text;
  const crlf = file.split("\r\n").length - 1;
  return crlf * 2 > all ? withLf(text).replaceAll("\n", "\r\n") : withLf(text);
}

/** Adapts a model's replacement for a whole file to the original's line endings and byte-order mark. */
export function inPlaceOf(before: string, text: string): string {
  const mark = before.startsWith("\uFEFF") && !text.startsWith("\uFEFF") ? "\uFEFF" : "";
  return mark + withBreaksOf(before, text);
}

/** Like {@link inPlaceOf}, for a range of lines. Also preserves the line break after the last line. */
export function inPlaceOfLines(before: string, text: string): string {
  const open = before.endsWith("\n") && text !== "" && !text.endsWith("\n");
  return inPlaceOf(before, open ? `${text}\n` : text);
}
