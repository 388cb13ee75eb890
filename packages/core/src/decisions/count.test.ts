import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sized } from "../../../../test/support/size.ts";
import {
  TIE_RULES,
  VOTING_RULES,
  countVotes,
  takesLists,
  type VotingRule,
  type VotingTerms,
} from "./count.ts";

const choices = ["a", "b", "c"];

/** Ballots as words; `-` abstains. */
function count(rule: VotingRule, words: string, terms: Partial<VotingTerms> = {}) {
  const votes = words
    .split(" ")
    .map((word) => ({ answer: word === "-" ? null : takesLists(rule) ? word.split("") : word }));
  const { value, reason } = countVotes(
    { rule, choices, quorum: 2, tie: "undecided", ...terms },
    votes,
  );
  return value ?? reason;
}

test.each<[VotingRule, string, string]>([
  ["majority", "a b b - -", "b"],
  ["majority", "a a b c", "no-agreement"],
  ["majority", "a b", "tie"],
  ["majority", "- -", "no-agreement"],
  ["majority", "a", "no-quorum"],
  ["plurality", "a a b c", "a"],
  ["unanimity", "b b", "b"],
  ["unanimity", "b b a", "no-agreement"],
  ["unanimity", "b b -", "no-agreement"],
  ["approval", "ab ab cb", "b"],
  ["borda", "abc abc abc bca bca", "b"],
  ["instantRunoff", "abc abc abc bca bca", "a"],
  ["instantRunoff", "a a a a b b b cb cb", "b"],
  ["instantRunoff", "abc bca cab", "tie"],
])("%s makes of %s: %s", (rule, words, result) => {
  expect(count(rule, words)).toBe(result);
});

test("a tie goes to the first choice, the first voter, or by lot", () => {
  expect(count("majority", "c b", { tie: "first" })).toBe("b");
  expect(count("majority", "c b", { tie: "first", choices: undefined })).toBe("c");
  const lots = Array.from({ length: 20 }, (_, n) =>
    count("majority", "c b", { tie: "lot", nonce: `${n}` }),
  );
  expect(new Set(lots)).toEqual(new Set(["b", "c"]));
});

test.each(VOTING_RULES)(
  "a result that %s calls certain stays, whatever the missing voters do",
  async (rule) => {
    const lists = "a b c ab ac ba bc ca cb abc acb bac bca cab cba"
      .split(" ")
      .map((word) => word.split(""));
    const answers: unknown[] = [undefined, null, ...(takesLists(rule) ? [[], ...lists] : choices)];
    const weights = rule === "weighted" ? fc.constantFrom(0.1, 0.2, 0.3, 1) : fc.constant(1);
    const cases = fc.record({
      votes: fc.array(
        fc.record({ answer: fc.constantFrom(...answers.slice(1)), weight: weights }),
        { maxLength: 7 },
      ),
      missing: fc.array(weights, { minLength: 1, maxLength: 2 }),
      quorum: fc.nat(4),
      tie: fc.constantFrom(...TIE_RULES),
      choices: fc.constantFrom(choices, takesLists(rule) ? choices : undefined),
    });
    let early = 0;
    await fc.assert(
      fc.property(cases, ({ votes, missing, ...terms }) => {
        const { certain, value } = countVotes({ rule, ...terms }, votes, missing);
        if (!certain) return true;
        early++;
        let futures = [votes];
        for (const weight of missing) {
          futures = futures.flatMap((cast) =>
            answers.map((answer) =>
              answer === undefined ? cast : cast.toSpliced(0, 0, { answer, weight }),
            ),
          );
        }
        return futures.every((all) => countVotes({ rule, ...terms }, all).value === value);
      }),
      { numRuns: sized(200, 600) },
    );
    expect(early).toBeGreaterThan(20);
  },
);
