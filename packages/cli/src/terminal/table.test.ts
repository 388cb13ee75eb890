import { expect, test } from "vitest";
import { table } from "./table.ts";

test("columns line up: colours take no room, and wide letters twice as much", () => {
  const red = "\u001B[31mab\u001B[39m";
  const { lines } = table(
    ["A", "B"],
    [
      [red, "1"],
      ["日本", "2"],
    ],
  );
  expect(lines).toEqual(["A     B", `${red}    1`, "日本  2"]);
});

test("a table that is too wide loses spare columns and the ends of texts, but no part of a name", () => {
  const row = ["n".repeat(60), "h".repeat(30), "🙂".repeat(90)];
  const { lines, isWhole } = table(["NAME", "HOST", "NOTE"], [row], {
    spare: ["HOST"],
    cut: ["NOTE"],
  });
  expect([lines[1], isWhole]).toEqual([`${row[0]}  ${"🙂".repeat(18)}…`, false]);
});

test("a text that wraps loses nothing", () => {
  const { lines } = table(["A", "B"], [["a", "word ".repeat(50)]], { wrap: ["B"] });
  expect(lines.filter((line) => line.length > 100)).toEqual([]);
  expect(lines.join(" ").match(/word/g)).toHaveLength(50);
});
