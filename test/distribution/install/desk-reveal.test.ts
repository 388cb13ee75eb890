import { expect, test } from "vitest";
import { Reveal } from "../../../packages/bundle/templates/desk/page/reveal.ts";

/** A text whose first piece is shown, and whose second piece has arrived at the time 0. */
function afterLump(text: string): Reveal {
  const reveal = new Reveal();
  expect(reveal.visible(">", true, -1_000)).toBe(">");
  expect(reveal.visible(text, true, 0)).toBe(">");
  return reveal;
}

test("the chat page reveals a lump of text at an even pace", () => {
  const reveal = afterLump(">abcdefgh");
  const seen = [50, 100, 150, 200].map((ms) => reveal.visible(">abcdefgh", true, ms));
  expect(seen).toEqual([">ab", ">abcd", ">abcdef", ">abcdefgh"]);
});

test("the page shows a lump within 200 ms, however many pieces follow it", () => {
  const lump = `>${"a".repeat(5_000)}`;
  const reveal = afterLump(lump);
  const seen = [1, 2, 3, 4].map((n) => reveal.visible(lump + "b".repeat(n), true, n * 50));
  expect(seen.at(-1)).toContain(lump);
});

test("the page shows a finished or a retracted text at once", () => {
  expect(afterLump(">abcdefgh").visible(">abcdefgh", false, 1)).toBe(">abcdefgh");
  expect(afterLump(">abcdefgh").visible(">another answer", true, 1)).toBe(">another answer");
  expect(afterLump(">abcdefgh").visible("", true, 1)).toBe("");
});

test("the page never shows half of a character", () => {
  expect(afterLump(">📦📦").visible(">📦📦", true, 50)).toBe(">📦");
});
