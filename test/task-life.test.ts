import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ACTIONS } from "../packages/core/src/failures/decide.ts";

test('the table of "The life of a task" is the table of the code', () => {
  const page = readFileSync(join(import.meta.dirname, "../docs/guides/task-life.md"), "utf8");
  const table = /^\| failure [^]*?\n\n/m.exec(page)![0].trim().split("\n");
  const [head, , ...rows] = table.map((line) =>
    line
      .split("|")
      .slice(1, -1)
      .map((cell) => cell.trim()),
  );
  const documented = rows.map(([kind, , ...actions]) => [
    kind,
    Object.fromEntries(actions.map((action, at) => [head![at + 2], action])),
  ]);
  expect(Object.fromEntries(documented)).toEqual(ACTIONS);
});
