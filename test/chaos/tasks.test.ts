import { expect, test } from "vitest";
import { sized } from "../support/size.ts";
import { runTaskCampaign } from "./tasks.ts";

const tasks = sized(1_200, 3_000);
const plan = { seed: 1, tasks, hosts: 3, workMs: 20, maxKills: sized(2, Infinity) };
const intact = { submitted: tasks, recorded: tasks, replaced: 0, lost: 0, wrong: 0 };

// In the short form, test/e2e/tasks kills the brokers of a cluster.
test.each(["single", ...sized([], ["cluster"] as const)] as const)(
  "tasks survive hosts that are killed and a broker that is (%s): none lost, none recorded twice",
  async (brokers) => {
    const report = await runTaskCampaign({ ...plan, brokers, killEveryMs: 600 }, (line) =>
      console.log(line),
    );
    expect(report).toMatchObject(intact);
    expect(report.kills).toBeGreaterThan(0);
    expect(report.executions).toBeGreaterThanOrEqual(tasks);
  },
  180_000,
);
