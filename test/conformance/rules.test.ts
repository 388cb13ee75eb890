import { readFileSync } from "node:fs";
import pLimit from "p-limit";
import { expect, test } from "vitest";
import { checkRow } from "./check.ts";
import type { RuleName } from "./kind.ts";
import { RULES } from "./rules.ts";
import { tableLines } from "./table.ts";

// `npm run chaos -- rules` has the long rows too, and runs on a secured cluster.
const SHORT = { full: false, patienceMs: 120_000 };
const HANGS_MS = 900_000; // a stuck cell is reported long before
const inTurn = pLimit(2);

test.concurrent.for(Object.entries(RULES).flatMap(([name, { long }]) => (long ? [] : name)))(
  "every kind of work follows the rule %s",
  { timeout: HANGS_MS },
  async (rule) => {
    const { failures } = await inTurn(() => checkRow(rule as RuleName, SHORT));
    expect(failures).toEqual([]);
  },
);

test("the page of guarantees shows the kinds, the rules and the exceptions of this suite", () => {
  const page = readFileSync(new URL("../../docs/guarantees.md", import.meta.url), "utf8");
  const section = page.split("\n## ").find((text) => text.startsWith("Accepted work"))!;
  const lines = section
    .split("\n")
    .filter((line) => /^(\| [^-]|\d+\. |The rules hold for)/.test(line));
  expect(lines.map((line) => line.replace(/ +/g, " "))).toEqual(tableLines());
});
