import { expect, test } from "vitest";
import { linesOf, planOf } from "./tool-loops/campaign.ts";
import { GENTLE, HARSH, type Fault } from "./tool-loops/faults.ts";
import { runToolLoops, type LoopReport } from "./tool-loops/run.ts";

const SMALLEST = 0.01;
const HANGS_MS = 600_000; // what is stuck is reported long before

/** Runs the campaign at its smallest scale, and expects that every fault has happened and every promise has held. */
async function survive(faults: readonly Fault[]): Promise<LoopReport> {
  const plan = { ...planOf(1, SMALLEST, faults), lanes: 9, freezesBetweenTurns: true };
  const report = await runToolLoops(plan, () => undefined);
  console.log(linesOf("faults", report).join("\n"));
  expect(Object.entries(report.broken).filter(([, lines]) => lines.length > 0)).toEqual([]);
  expect(new Set(report.incidents.map(({ fault }) => fault))).toEqual(new Set(faults));
  expect(Math.min(report.tasks, report.threads - report.tasks, report.approvals)).toBeGreaterThan(
    0,
  );
  return report;
}

// Side by side, as both mostly wait.
test.concurrent(
  "stalls, starvation, deploys, joins, and restarts and an outage of the brokers repeat no model call or tool, and fail no run",
  async () => {
    expect(await survive(GENTLE)).toMatchObject({ repeats: 0, counted: 0 });
  },
  HANGS_MS,
);

test.concurrent(
  "a host that is killed or frozen repeats only what it had in flight, each repeat is counted, and every thread takes another turn",
  async () => {
    expect((await survive(HARSH)).repeats).toBeGreaterThan(0);
  },
  HANGS_MS,
);
