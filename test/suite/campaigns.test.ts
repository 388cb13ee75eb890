import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { CAMPAIGNS } from "./campaigns.ts";

test("each campaign exists, and so do the files that stand in for it, of which none is a campaign", () => {
  const root = join(import.meta.dirname, "..", "..");
  const standIns = Object.values(CAMPAIGNS).flat();
  const files = [...Object.keys(CAMPAIGNS), ...standIns];
  expect(files.filter((file) => !existsSync(join(root, file)))).toEqual([]);
  expect(standIns.filter((file) => file in CAMPAIGNS)).toEqual([]);
});
