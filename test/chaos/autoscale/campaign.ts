import type { Campaign } from "../campaign.ts";
import { containers, processes } from "./fleets.ts";
import { POLICY, stepLoad } from "./steps.ts";

const p95 = (waits: readonly number[]): number =>
  waits.toSorted((a, b) => a - b)[Math.floor(waits.length * 0.95)] ?? 0;

/** Its bars are times, so `--scale` does not shorten it. */
export const autoscaleCampaign: Campaign = {
  summary: "load steps 1× → 8× → 0 under the autoscaler, with processes and with containers",
  async run(options) {
    const lines: string[] = [];
    const figures: Record<string, number> = {};
    let ok = true;
    for (const [kind, start] of Object.entries({ processes, containers })) {
      const bar = (what: string, value: number, most: number): void => {
        figures[`${kind}: ${what}`] = value;
        lines.push(
          `${kind}: ${what}: ${Number(value.toFixed(1))} (at most ${most})${value <= most ? "" : " MISSED"}`,
        );
        ok &&= value <= most;
      };
      options.log(kind);
      await using stack = new AsyncDisposableStack();
      const fleet = await start(stack).catch(
        (error: Error) => void lines.push(`${kind}: not run: ${error.message}`),
      );
      if (!fleet) {
        ok = false;
        continue;
      }
      const { steps, peak, submitted, lost } = await stepLoad(fleet, options);
      lines.push(`${kind}: ${submitted} synthetic tasks, policy ${JSON.stringify(POLICY)}`);
      for (const { factor, target, reachedMs, turns, waits } of steps) {
        bar(`${factor}×: seconds until replicas are ${target}`, reachedMs / 1_000, 15);
        bar(`${factor}×: changes of direction`, turns, 2);
        if (factor === 0) continue;
        const late = waits.findLastIndex((second) => p95(second) > POLICY.target.wait) + 1;
        bar(
          `${factor}×: seconds until the wait's p95 stays under its target`,
          late < waits.length ? late : Infinity,
          20,
        );
      }
      bar("most replicas", peak, POLICY.max);
      bar("tasks lost", lost, 0);
    }
    return { ok, lines, figures };
  },
};
