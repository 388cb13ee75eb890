import type { Campaign } from "../campaign.ts";
import { FAULTS, FAULT_NAMES } from "./faults.ts";
import { SCENARIOS, SCENARIO_NAMES } from "./scenarios.ts";
import { Sweep, type RunName } from "./sweep.ts";

/** Those of the names that are chosen, or all if none is. */
function chosen<Name extends string>(names: Name[], choice: readonly string[] = []): Name[] {
  const some = names.filter((name) => choice.includes(name));
  return some.length > 0 ? some : names;
}

export const sweepCampaign: Campaign = {
  summary: "seven short scenarios, each once for every message and every fault",
  faults: [...SCENARIO_NAMES, ...FAULT_NAMES],
  async run({ seed, scale, faults, only, log }) {
    await using sweep = new Sweep();
    const beganMs = performance.now();
    const seconds = () => Math.round((performance.now() - beganMs) / 1_000);
    const { points, turns } = only
      ? { points: 1, turns: [[only as RunName]] }
      : await sweep.plan(seed, chosen(SCENARIO_NAMES, faults), chosen(FAULT_NAMES, faults));
    const all = turns.flat();
    const names = all.slice(0, Math.ceil(all.length * scale));
    log(`${points} points, and ${names.length} of their ${all.length} runs`);
    let ended = 0;
    const outcomes = await sweep.runAll(names, ({ name, problems }) => {
      if (problems.length > 0)
        log([`FAILED after ${seconds()} s: ${name}`, ...problems].join("\n  "));
      if (++ended % 100 === 0) log(`${ended} runs after ${seconds()} s`);
    });
    const failed = outcomes.filter(({ problems }) => problems.length > 0).map(({ name }) => name);
    const reached = outcomes.filter(({ isReached }) => isReached).length;
    return {
      ok: failed.length === 0 && reached > 0,
      lines: [
        `${names.length} runs in ${seconds()} s, of which ${reached} reached their point`,
        ...failed.map((name) => `failed: npm run chaos -- sweep --only '${name}'`),
      ],
      figures: { points, runs: names.length, reached, failed, seconds: seconds() },
    };
  },
};

/** Whether a text has the form of a run's name. */
export function isRunName(text: string): boolean {
  const [scenario = "", fault = "", point] = text.split("/");
  return Object.hasOwn(SCENARIOS, scenario) && Object.hasOwn(FAULTS, fault) && point !== undefined;
}
