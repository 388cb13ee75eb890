import { mkdtempDisposableSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { rateOf } from "../durable/work.ts";
import { record } from "../records.ts";
import { type Report, reportOf } from "../report.ts";
import { drawChart } from "./draw.ts";
import { PAGE, withTables } from "./table.ts";

/** Each contender has one value for all cases. */
function synthetic(bench: string, names: string[], values: Record<string, number>): Report {
  const cases = Object.entries(values).flatMap(([contender, median]) =>
    names.map((name) => ({ name, contender, unit: "", median, min: 0, max: 0 })),
  );
  return reportOf(bench, { broker: "2.15.1", rounds: 5, cases, ratios: [], missing: [] });
}

const chat: Report = {
  ...synthetic(
    "chat",
    [
      "CPU a turn",
      "longest gap",
      "first piece, p50",
      "pieces a turn",
      "peak memory",
      "failed turns",
      "extra model calls",
    ],
    { "assistant × 400": 20, "ai-sdk × 400": 40, "floor × 400": 10 },
  ),
  once: ["floor × 400", "mastra × 400"],
  missing: [{ contender: "mastra × 400", reason: "it has died" }],
};
const durable = synthetic(
  "durable",
  (["task", "steps", "workflow"] as const)
    .flatMap((work) => [rateOf(work, 1), rateOf(work, 64)])
    .concat("a flush of the disk, p50", "version of PostgreSQL"),
  { plexus: 1_800, cluster: 900, unflushed: 5_000, restate: 100, dbos: 200, "dbos-64": 300 },
);

test("the chart shows what was recorded, to scale, and a run that failed replaces nothing", () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-charts-"));
  expect(() => drawChart(folder.path)).toThrow("npm run bench -- chat --record");
  record(chat, false, folder.path);
  record(durable, false, folder.path);
  const missing = [{ contender: "dbos", reason: "it has died" }];
  record({ ...durable, cases: [], missing }, false, folder.path);

  const chart = readFileSync(drawChart(folder.path), "utf8");
  expect(chart).toMatch(/Plexus assistant.*width="90".*>20</);
  expect(chart).toMatch(/Plexus, 1 broker.*width="180".*>1,800</);
  expect(chart).toMatch(/DBOS.*width="30".*>300</); // the better of its two pools
});

test("the page shows the spread of the rounds and a peer that did not finish", () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-charts-"));
  record(chat, false, folder.path);
  const cases = durable.cases.with(0, { ...durable.cases[0]!, min: 1_500, max: 2_000 });
  record({ ...durable, cases }, false, folder.path);

  const page = withTables(readFileSync(PAGE, "utf8"), folder.path).replaceAll(/ +/g, " ");
  expect(page).toContain("| 400 | an assistant | 5 | 20 ms | 20 ms | 20 ms | 20 | 20 MB | 0 | 0 |");
  expect(page).toContain("| 400 | the floor | 1 | 10 ms |");
  expect(page).toContain("| 400 | Mastra's durable agent | did not finish |");
  expect(page).toContain("| Plexus, one broker | 1,800/s (1,500–2,000) |");
  expect(page).toContain("| Restate | 100/s | 100/s | 100/s | 100/s | | | 100 ms |");
});
