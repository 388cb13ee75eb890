import { PartList, type PartPiece, type ReplyPart } from "@plexus/core";

/*
 * The pieces of a draft other than its text travel as a list of fragments that only grows, so an index tells what a reader lacks.
 * A piece is one line of JSON, and a long line has several fragments.
 */

/** A streamed non-text part of a reply, such as reasoning, with the offset in the reply's text at which it arrived. */
export type PlacedPiece = readonly [at: number, piece: PartPiece];

/** A slice, from index `offset` on, of the strings that encode an unfinished reply's non-text parts. */
export interface Fragments {
  readonly offset: number;
  readonly list: readonly string[];
}

/** Appends streamed output to an unfinished reply: a string of text, or a non-text part such as reasoning. */
export type DraftWriter = (piece: string | PartPiece) => void;

/** Maximum fragment length in UTF-16 code units. One unit takes at most three bytes in UTF-8. */
const MAX_FRAGMENT = 16 * 1024;

/** Encodes a streamed non-text part as a line of JSON, and appends it to `fragments`, split up if it is long. */
export function addPiece(fragments: string[], placed: PlacedPiece): void {
  const line = `${JSON.stringify(placed)}\n`;
  for (let at = 0; at < line.length; at += MAX_FRAGMENT)
    fragments.push(line.slice(at, at + MAX_FRAGMENT));
}

/** The fragments from `offset` on that fit into one message, or undefined for a text-only draft. An empty list still reveals a gap. */
export function batchOf(fragments: readonly string[], offset: number): Fragments | undefined {
  let end = offset;
  for (let size = 0; end < fragments.length && size < MAX_FRAGMENT; end++)
    size += fragments[end]!.length;
  return fragments.length === 0 ? undefined : { offset, list: fragments.slice(offset, end) };
}

/** Appends the new fragments. Returns false if earlier fragments are missing. */
export function extend(fragments: string[], { offset, list }: Fragments): boolean {
  if (offset > fragments.length) return false;
  for (const fragment of list.slice(fragments.length - offset)) fragments.push(fragment);
  return true;
}

/** Yields each complete piece from the fragment index `from` on, with the index of the next fragment. */
export function* piecesIn(
  fragments: readonly string[],
  from = 0,
): Generator<readonly [PlacedPiece, next: number]> {
  for (let [start, end] = [from, from]; end < fragments.length;) {
    if (!fragments[end++]!.endsWith("\n")) continue;
    yield [JSON.parse(fragments.slice(start, end).join("")) as PlacedPiece, end];
    start = end;
  }
}

/** The parts that a stopped reply keeps, or undefined if the reply has only text. */
export function partsOfDraft(
  text: string,
  fragments: readonly string[] = [],
): ReplyPart[] | undefined {
  const list = new PartList();
  let length = 0;
  const addTextUpTo = (end: number) => {
    if (end > length) list.addText(end - length);
    length = end;
  };
  for (const [[at, piece]] of piecesIn(fragments)) {
    if (at > text.length) break;
    addTextUpTo(at);
    list.add(piece);
  }
  addTextUpTo(text.length);
  const { parts } = list;
  return parts.every(({ type }) => type === "text") && parts.length <= 1 ? undefined : parts;
}

/** The parts of a reply that is stored without `parts`: its text, if it has one, and then its calls. */
export function plainParts(text: string, calls: readonly unknown[]): ReplyPart[] {
  const texts: ReplyPart[] = text === "" ? [] : [{ type: "text", length: text.length }];
  return texts.concat(calls.map((_, index) => ({ type: "call", index })));
}
