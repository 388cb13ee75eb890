import { expect, test } from "vitest";
import { sized } from "../../../../../test/support/size.ts";
import { sampleProject } from "../sample-project/sample-project.ts";
import { testTree } from "../code/run-tests.ts";
import { changed, type Tree } from "../code/tree.ts";
import { jobsOf } from "../plan/plan.ts";
import type { Job, RuleName } from "./rule.ts";
import { ruleOf } from "./rules.ts";

const never = new AbortController().signal;
const KINDS: readonly RuleName[] = [
  "split",
  "null-check",
  "plain-loop",
  "dead-export",
  "rename",
  "extract",
  "test",
  "unused-import",
  "document",
];

async function done(tree: Tree, job: Job): Promise<Tree> {
  return changed(tree, await ruleOf(job).fix(tree, job, never));
}

test.each(sized([1], [1, 2, 3]))(
  "the sample project of seed %i has tests that pass, and work for every rule",
  async (seed) => {
    const tree = sampleProject(seed);
    expect(await testTree(tree, never)).toMatchObject({ failed: 0 });
    const idle = KINDS.filter((rule) => jobsOf(tree, rule).length === 0);
    expect(idle).toEqual(["unused-import", "document"]);
  },
);

test("all the work, one piece after the other, leaves nothing to do and tests that pass", async () => {
  let tree = sampleProject(1);
  for (const rule of KINDS) {
    for (const job of jobsOf(tree, rule)) {
      tree = await done(tree, job);
      expect({ job, left: ruleOf(job).spots(tree, job) }).toEqual({ job, left: [] });
    }
    expect({ rule, ...(await testTree(tree, never)) }).toMatchObject({
      rule,
      failures: [],
    });
  }
  for (const rule of KINDS) expect({ rule, jobs: jobsOf(tree, rule) }).toEqual({ rule, jobs: [] });
});

test("strict equality the plain way breaks what relies on undefined, and the careful way does not", async () => {
  const tree = sampleProject(1);
  const job: Job = { rule: "strict-equality", subject: "src/discounts.ts" };
  const plain = await testTree(await done(tree, job), never);
  expect(plain.failures).toContain("getDiscPct is nothing without a coupon");
  const careful = await done(tree, { ...job, careful: true });
  expect(await testTree(careful, never)).toMatchObject({ failed: 0 });
  expect(ruleOf(job).spots(careful, job)).toEqual([]);
});
