import { describe, expect, inject, test } from "vitest";
import { hasDebian } from "../../support/prometheus.ts";
import { tradingDashboard } from "../../../deploy/monitoring/dashboards.ts";
import { tool } from "./compose-tool.ts";
import { tradingStack } from "./trading-stack.ts";

const images = inject("images");
const PATIENTLY = { timeout: 180_000, interval: 1_000 };

const { panels } = JSON.parse(tradingDashboard.json) as {
  panels: { targets: { expr: string }[] }[];
};
const queries = panels
  .flatMap(({ targets }) => targets)
  .map(({ expr }) => expr.replaceAll("$__rate_interval", "1m").replaceAll("$mesh", "trading"));

describe.skipIf(!images || !tool || !hasDebian)("the trading example's compose.yaml", () => {
  test("starts, takes a further host, and gives the dashboard its figures", async () => {
    await using stack = await tradingStack(images!, { rate: 10, seconds: 600 });
    await stack.up();
    await stack.add("trend");
    const values = async (expr: string) => (await stack.query(expr)).map(({ value }) => value);
    // Thirteen agents twice, and the third container of one.
    await expect.poll(() => values('sum(up{job="agents"})'), PATIENTLY).toEqual([27]);
    for (const expr of queries)
      await expect.poll(async () => (await values(expr))[0], PATIENTLY).toBeGreaterThan(0);
  }, 480_000);
});
