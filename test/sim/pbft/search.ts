import { Violation } from "../violation.ts";
import { MISTAKES } from "./mistakes.ts";
import { Schedule, type Sabotage } from "./schedule.ts";

/** What the simulation must find. */
export const SABOTAGES: [string, Sabotage][] = [
  ["f + 1 liars", { oneLiarTooMany: true }],
  ...Object.entries(MISTAKES).map(([name, mistake]): [string, Sabotage] => [name, { mistake }]),
];

/** Runs the schedules of `count` seeds. */
export function explore(first: number, count: number) {
  const violations: string[] = [];
  const counts: Record<string, number> = {};
  for (let seed = first; seed < first + count; seed++) {
    const schedule = new Schedule(seed);
    try {
      schedule.run();
    } catch (error) {
      violations.push(`${String(error)}: see PLEXUS_SIM_SEED=${seed} npx vitest run test/sim/pbft`);
    }
    for (const [what, times] of Object.entries(schedule.counts))
      counts[what] = (counts[what] ?? 0) + times;
  }
  return { violations, counts };
}

/** How many schedules it takes until two correct replicas execute differently; undefined: more than `most`. */
export function untilDivergence(
  sabotage: Sabotage,
  first: number,
  most: number,
): number | undefined {
  for (let tried = 0; tried < most; tried++) {
    try {
      new Schedule(first + tried, sabotage).run();
    } catch (error) {
      if (!(error instanceof Violation)) throw error;
      if (error.message.startsWith("divergence")) return tried + 1;
    }
  }
  return undefined;
}
