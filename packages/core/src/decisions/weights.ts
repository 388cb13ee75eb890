import { canonicalJson } from "../json/canonical-json.ts";
import { takesLists } from "./count.ts";
import type { DecisionRecord } from "./decision.ts";
import type { OutcomeReport } from "./records.ts";

/** How often each voter of a topic was right and wrong. Older outcomes count less. */
export type Standing = OutcomeReport["standing"];
type Marks = OutcomeReport["marks"];

const WEIGHT_FLOOR = 0.05;
const KEPT = 0.998; // of a voter's past, at each of its outcomes: half after 346
const MAX_STANDING = 256;

/**
 * The logarithm of a voter's odds of being right: the best weight for independent voters and two choices (Nitzan and Paroush,
 * 1982). A newcomer counts as right in four cases of six, which weighs 1.
 */
export function weightOf(standing: Standing, voter: string, floor = WEIGHT_FLOOR): number {
  const { right = 0, wrong = 0 } = standing.find((one) => one.voter === voter) ?? {};
  return Math.max(floor, Math.round(Math.log2((right + 4) / (wrong + 2)) * 100) / 100);
}

/** Which voters were right. A ranking is right by its first place, an approval if it names the right answer alone. */
export function marksOf({ rule, votes }: DecisionRecord, answer: unknown): Marks {
  return votes
    .filter(({ state }) => state === "counted")
    .map(({ voter, answer: given }) => {
      const list: unknown[] = takesLists(rule) && Array.isArray(given) ? given : [given];
      const named = rule === "approval" ? list : list.slice(0, 1);
      return { voter, right: canonicalJson(named) === canonicalJson([answer]) };
    });
}

/** The standing after one more outcome. The voters that have not voted for longest drop out. */
export function standingAfter(standing: Standing, marks: Marks): Standing {
  const others = new Map(standing.map((one) => [one.voter, one]));
  const marked = marks.map(({ voter, right: hit }) => {
    const { right = 0, wrong = 0 } = others.get(voter) ?? {};
    others.delete(voter);
    return { voter, right: right * KEPT + Number(hit), wrong: wrong * KEPT + Number(!hit) };
  });
  return [...marked, ...others.values()].slice(0, MAX_STANDING);
}
