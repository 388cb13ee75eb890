import { createTwoFilesPatch } from "diff";
import { diff3Merge } from "node-diff3";

export const MAX_TEXT = 2 * 1024 * 1024; // the largest text that is compared line by line, in bytes
/** The limit on pairs of equal lines, which determine the cost of a merge. Very repetitive texts would block the process. */
const MAX_PAIRS = 4_000_000;
const DIFF_TIMEOUT_MS = 1_000;
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The text of a content; undefined if it is binary, or too large to be compared. */
export function textOf(content: Uint8Array): string | undefined {
  if (content.length > MAX_TEXT || content.includes(0)) return undefined;
  try {
    return decoder.decode(content);
  } catch {
    return undefined;
  }
}

/** A three-way merge by lines. Undefined if both sides changed the same lines differently, or if merging would take too long. */
export function mergeLines(base: string, ours: string, theirs: string): string | undefined {
  const regions = regionsOf(base, ours, theirs);
  return regions?.every((one) => typeof one === "string") ? regions.join("") : undefined;
}

/** Lines on which two sides disagree. */
export interface Overlap {
  readonly base: string;
  readonly ours: string;
  readonly theirs: string;
}

/** A part of a three-way merge: merged text, or lines that conflict. */
export type Region = string | Overlap;

/** Splits a three-way merge into merged and conflicting regions. Undefined if merging would take too long. */
export function regionsOf(base: string, ours: string, theirs: string): Region[] | undefined {
  const [o, a, b] = [base, ours, theirs].map(linesOf) as [string[], string[], string[]];
  if (pairs(o, a) > MAX_PAIRS || pairs(o, b) > MAX_PAIRS) return undefined;
  return diff3Merge(a, o, b, { excludeFalseConflicts: true }).map(({ ok, conflict }) =>
    conflict
      ? { base: conflict.o.join(""), ours: conflict.a.join(""), theirs: conflict.b.join("") }
      : ok.join(""),
  );
}

/** The difference between two versions of a file, as a unified diff. */
export function unifiedDiff(
  path: string,
  before: Uint8Array | undefined,
  after: Uint8Array | undefined,
): string {
  const [from, to] = [
    before === undefined ? "/dev/null" : `a/${path}`,
    after === undefined ? "/dev/null" : `b/${path}`,
  ];
  const [old, now] = [before && textOf(before), after && textOf(after)];
  const binary = `Binary files ${from} and ${to} differ\n`;
  if ((before && old === undefined) || (after && now === undefined)) return binary;
  const options = { context: 3, timeout: DIFF_TIMEOUT_MS };
  return (
    createTwoFilesPatch(from, to, old ?? "", now ?? "", undefined, undefined, options) ??
    `Files ${from} and ${to} differ in too many lines to be shown\n`
  );
}

/** Lines with their line breaks, so that joining them gives the text again. */
export function linesOf(text: string): string[] {
  return text === "" ? [] : text.split(/(?<=\n)/);
}

function pairs(one: readonly string[], other: readonly string[]): number {
  const counts = new Map<string, number>();
  for (const line of one) counts.set(line, (counts.get(line) ?? 0) + 1);
  return other.reduce((sum, line) => sum + (counts.get(line) ?? 0), 0);
}
