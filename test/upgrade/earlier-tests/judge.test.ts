import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { CORRECTED_RESULTS } from "./corrected-results.ts";
import { changelogLine, judge, type TestResult } from "./judge.ts";

const changelog = "## 2.0.0\n- Sums are rounded.\n## 1.0.0\n- Sums are new.";
const failed: TestResult = { file: "a.test.ts", test: "adds", state: "failed", error: "got 3" };
const entry = { ...failed, release: "1.0.0", changelog: "are rounded" };

test("a listed failure is shown with its line of the changelog", () => {
  const corrected = [expect.stringContaining("- Sums are rounded.")];
  expect(judge([failed], [entry], changelog)).toEqual({ corrected, problems: [] });
});

test.each([
  ["a failure that is not listed", { test: "divides" }, {}],
  ["another error of a listed test", { error: "timed out" }, {}],
  ["a listed test that passes", { state: "passed" }, {}],
  ["a run that skips everything", { state: "skipped" }, {}],
  ["a line of the release's own section", {}, { changelog: "are new" }],
] as const)("%s is a problem", (_, result, listed) => {
  const found = judge([{ ...failed, ...result }], [{ ...entry, ...listed }], changelog);
  expect(found).toEqual({ corrected: [], problems: [expect.any(String)] });
});

test("each corrected result has its line in the changelog", () => {
  const text = readFileSync(new URL("../../../CHANGELOG.md", import.meta.url), "utf8");
  expect(CORRECTED_RESULTS.filter((one) => !changelogLine(one, text))).toEqual([]);
});
