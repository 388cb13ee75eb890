import { expect, test } from "vitest";
import { runGraphCampaign } from "./graphs.ts";

test("runs of graphs whose hosts are killed and hang end as if nothing had happened, each execution recorded once", async () => {
  const [lanes, kills] = [6, 4];
  const plan = { seed: 1, graphs: 4, hosts: 3, lanes, leaseMs: 1_500, stuckMs: 60_000 };
  const faults = { kills, killEveryMs: 900, freezes: 1, restarts: 1, built: false };
  const report = await runGraphCampaign({ ...plan, ...faults }, (line) => console.log(line));
  expect(report).toMatchObject({ wrong: [], stuck: [], killed: kills, frozen: 1, restarted: 1 });
  expect(report.runs).toBeGreaterThanOrEqual(plan.lanes);
  expect(report.constructs).toContain("compensation");
}, 180_000);
