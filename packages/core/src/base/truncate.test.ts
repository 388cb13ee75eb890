import { expect, test } from "vitest";
import { truncate, truncateMiddle } from "./truncate.ts";

test("only a text over the length is truncated", () => {
  expect([truncate("abcd", 4), truncateMiddle("abcd", 4)]).toEqual(["abcd", "abcd"]);
  expect([truncate("abcde", 4), truncateMiddle("abcde", 4)]).toEqual(["abcd…", "ab […] de"]);
});

test("truncating leaves no half of a surrogate pair", () => {
  expect(truncate("😀😀", 1).isWellFormed()).toBe(true);
  expect(truncateMiddle("😀😀", 2).isWellFormed()).toBe(true);
});
