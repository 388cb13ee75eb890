import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

/** Lower it when the folder shrinks, and never raise it: the cure for a wrong match is a key. */
const MAX_LINES = 5_287;

test("the source of the guessing does not grow", () => {
  const folder = join(import.meta.dirname, "..");
  const lines = globSync("**/*.ts", { cwd: folder, exclude: ["**/*.test.ts"] })
    .map((file) => readFileSync(join(folder, file), "utf8").split("\n").length - 1)
    .reduce((sum, count) => sum + count);
  expect(lines).toBeLessThanOrEqual(MAX_LINES);
});
