import { expect, test } from "vitest";
import { describeMergeLoss } from "./merge-loss.ts";

test.each([
  ["two renamings", "a + b", "x + b", "a + y", "x + y"],
  ["a renaming and a new use", "f(a)", "f(x)", "f(a); g(a)", "f(x); g(x)"],
  ["additions of known words", "f(); g()", "f(); f(); g()", "f(); g(); g()", "f(); f(); g(); g()"],
  ["a removal and an operator", "log(); a < b", "a < b", "log(); a <= b", "a <= b"],
  ["a new order", "f(a, b)", "f(b, a)", "g(a, b)", "g(b, a)"],
  ["brackets", "a + b * 2", "(a + b) * 2", "a + b * 3", "(a + b) * 3"],
])("of %s, only the text with both is a merge", (_, base, ours, theirs, both) => {
  const answers = [both, base, ours, theirs, "", `<<<<<<<\n${both}`];
  expect(
    answers.filter((one) => describeMergeLoss(one, { base, ours, theirs }) === undefined),
  ).toEqual([both]);
});

test("what neither side has touched must stay", () => {
  const sides = { base: "a b rest", ours: "x b rest", theirs: "a y rest" };
  expect(describeMergeLoss("x y // unchanged", sides)).toBe('it lacks "rest" of both');
});
