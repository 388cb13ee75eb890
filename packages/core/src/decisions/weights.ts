import { canonicalJson } from "../json/canonical-json.ts";
import { takesLists } from "./count.ts";
import type { DecisionRecord } from "./decision.ts";
import type { OutcomeReport } from "./records.ts";

/** How often each voter of a topic was right and wrong. Older outcomes count less. */
export type Standing = OutcomeReport["standing"];
type Marks = OutcomeReport["marks"];

const WEIGHT_FLOOR = 0.05;
const KEPT = 0.998; // a voter's track record decays by this factor per outcome, and halves after 346 outcomes
const MAX_STANDING = 256;

/**
 * Returns the log-odds of a voter being right, which is the best weight for independent voters and two choices (Nitzan and Paroush, 1982).
 * A new voter counts as right in four of six cases, which gives weight 1.
 */
export function weightOf(standing: Standing, voter: string, floor = WEIGHT_FLOOR): number {
  const { right = 0, wrong = 0 } = standing.find((one) => one.voter === voter) ?? {};
  return Math.max(floor, Math.round(Math.log2((right + 4) / (wrong + 2)) * 100) / 100);
}

/** Marks each voter as right or wrong. A ranking is judged by its first place. An approval must name only the correct answer. */
export function marksOf({ rule, votes }: DecisionRecord, answer: unknown): Marks {
  return votes
    .filter(({ state }) => state === "counted")
    .map(({ voter, answer: given }) => {
      const list: unknown[] = takesLists(rule) && Array.isArray(given) ? given : [given];
      const named = rule === "approval" ? list : list.slice(0, 1);
      return { voter, right: canonicalJson(named) === canonicalJson([answer]) };
    });
}

/** Updates the voters' track records with one outcome. If there are too many voters, those that voted least recently are dropped. */
export function updateStanding(standing: Standing, marks: Marks): Standing {
  const others = new Map(standing.map((one) => [one.voter, one]));
  const marked = marks.map(({ voter, right: hit }) => {
    const { right = 0, wrong = 0 } = others.get(voter) ?? {};
    others.delete(voter);
    return { voter, right: right * KEPT + Number(hit), wrong: wrong * KEPT + Number(!hit) };
  });
  return [...marked, ...others.values()].slice(0, MAX_STANDING);
}
