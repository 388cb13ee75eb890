import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const root = join(import.meta.dirname, "..", "..");
const read = (path: string): string => readFileSync(join(root, path), "utf8");
const namesIn = (text: string): string[] => text.match(/\bPLEXUS_[A-Z]+(?:_[A-Z]+)*\b/g) ?? [];

test("the reference of the configuration has a row for each variable that the code reads, and for no other", () => {
  const sources = globSync(["packages/**/src/**/*.ts", "deploy/compose.yaml"], {
    cwd: root,
    exclude: ["**/node_modules", "**/dist", "**/*.test.ts"],
  });
  const rows = read("docs/reference/configuration.md").match(/^(?:\| `)?PLEXUS_\w+/gm) ?? [];
  const inCode = new Set(sources.flatMap((path) => namesIn(read(path))));
  expect(rows.map((row) => row.replace("| `", "")).toSorted()).toEqual([...inCode].toSorted());
});
