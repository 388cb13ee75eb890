import { countVotes, updateStanding, weightOf, type Standing } from "@plexus/core/decisions";
import { seededRandom } from "@plexus/testing";

/** Synthetic voters: how often each is right about a question with two answers. The first `alike` of them err together. */
export const PANELS = {
  equal: { skills: [0.7, 0.7, 0.7, 0.7, 0.7], alike: 0 },
  mixed: { skills: [0.55, 0.6, 0.75, 0.8, 0.85], alike: 0 },
  "two liars": { skills: [0.1, 0.1, 0.8, 0.8, 0.8], alike: 0 },
  "one expert": { skills: [0.55, 0.55, 0.6, 0.6, 0.95], alike: 0 },
  "four copies": { skills: [0.7, 0.7, 0.7, 0.7, 0.85], alike: 4 },
};

const LEARNING = 200;
const QUESTIONS = 10_000;

/** Percent of right answers, after the first outcomes. A question's weights come only from the questions before it. */
export function accuracyOf({ skills, alike }: (typeof PANELS)["equal"], seed = 1) {
  const random = seededRandom(seed);
  const alone = skills.map(() => 0);
  const together = { majority: 0, weighted: 0 };
  let standing: Standing = [];
  for (let n = -LEARNING; n < QUESTIONS; n++) {
    const [truth, shared] = [random() < 0.5, random()];
    const marks = skills.map((skill, i) => ({
      voter: `v${i}`,
      right: (i < alike ? shared : random()) < skill,
    }));
    if (n >= 0) {
      for (const [i, { right }] of marks.entries()) alone[i]! += Number(right);
      for (const rule of ["majority", "weighted"] as const) {
        const known = rule === "weighted" ? standing : [];
        const votes = marks.map(({ voter, right }) => ({
          answer: right === truth,
          weight: weightOf(known, voter),
        }));
        together[rule] += Number(
          countVotes({ rule, quorum: 3, tie: "undecided" }, votes).value === truth,
        );
      }
    }
    standing = updateStanding(standing, marks);
  }
  const [best, majority, weighted] = [Math.max(...alone), together.majority, together.weighted].map(
    (right) => (100 * right) / QUESTIONS,
  );
  return { best: best!, majority: majority!, weighted: weighted! };
}
