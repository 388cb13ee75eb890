import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { CAPACITY_PAGE, PAGE, README, withCapacity, withHeadlines, withTables } from "./table.ts";

test("the page of benchmarks shows what was recorded", () => {
  const page = readFileSync(PAGE, "utf8");
  expect(page).toBe(withTables(page));
});

test("the page on capacity shows what was recorded", () => {
  const page = readFileSync(CAPACITY_PAGE, "utf8");
  expect(page).toBe(withCapacity(page));
});

test("the README shows what was recorded", () => {
  const page = readFileSync(README, "utf8");
  expect(page).toBe(withHeadlines(page));
});
