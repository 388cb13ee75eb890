import type { Overlap } from "../base/text-merge.ts";

/** Matches words, numbers and operators. Brackets, commas and quotes are ignored, because formatting changes them. */
const WORD = /[\p{L}\p{N}_$]+|[-+*/%<>=!&|^~?]+/gu;
const MARKER = /^(?:<{7}|>{7}|```)/m;
const MAX_NAMED = 8;

/**
 * Describes what a merge has lost of either side, or returns undefined if counting words finds no loss. Words that a side added must appear
 * as often, words that it removed must not, and untouched words must stay. Only tests can show that the result works.
 */
export function describeMergeLoss(
  merged: string,
  { base, ours, theirs }: Overlap,
): string | undefined {
  if (MARKER.test(merged) && !MARKER.test(`${ours}\n${theirs}`))
    return "it has conflict markers or a code fence";
  const [now, before, mine, other] = [
    countsOf(merged),
    countsOf(base),
    countsOf(ours),
    countsOf(theirs),
  ];
  const problems: string[] = [];
  for (const word of new Set([...before.keys(), ...mine.keys(), ...other.keys()])) {
    const [is, was, a, b] = [now, before, mine, other].map((one) => one.get(word) ?? 0) as [
      number,
      number,
      number,
      number,
    ];
    const [low, high] = [Math.min(a, b), Math.max(a, b)];
    let least = low >= was ? high : a + b - was;
    if (was > 0 && low === 0) least = 0; // a rename also replaces the other side's new uses of the word
    const most = low < was ? low + Math.max(0, high - was) : Infinity;
    if (is < least)
      problems.push(`it lacks "${word}" of ${a === b ? "both" : a > b ? "ours" : "theirs"}`);
    if (is > most)
      problems.push(`it has "${word}", which ${a < b ? "ours" : "theirs"} has removed`);
  }
  for (const [name, side, rival] of [
    ["ours", ours, theirs],
    ["theirs", theirs, ours],
  ] as const) {
    // Word counts miss a side that has only reordered or bracketed things, so check that separately.
    const moved =
      bare(side) !== bare(base) &&
      wordsOf(side).toSorted().join(" ") === wordsOf(base).toSorted().join(" ");
    const ignored = bare(merged) !== bare(side) && [rival, base].map(bare).includes(bare(merged));
    if (moved && ignored) problems.push(`it lacks the order or the punctuation of ${name}`);
  }
  return problems.length === 0 ? undefined : problems.slice(0, MAX_NAMED).join("; ");
}

function wordsOf(text: string): string[] {
  return text.match(WORD) ?? [];
}

function bare(text: string): string {
  return text.replaceAll(/\s/g, "");
}

function countsOf(text: string): Map<string, number> {
  const counts = new Map<string, number>();
  for (const word of wordsOf(text)) counts.set(word, (counts.get(word) ?? 0) + 1);
  return counts;
}
