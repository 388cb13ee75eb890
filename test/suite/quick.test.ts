import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { QUICK } from "./quick.ts";

test("each file that the quick run adds or leaves out exists", () => {
  expect(QUICK.filter((file) => !existsSync(join(import.meta.dirname, "../..", file)))).toEqual([]);
});
