import { connect } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import type { Campaign } from "../campaign.ts";
import { quiet } from "../quiet.ts";
import { openGenerators, type Outcomes } from "./rewritten.ts";

/** The number of programs of each generator. The shapes have 4,200 combinations. */
const REWRITTEN = {
  nodes: 5_000,
  shapes: 4_200,
  deploys: 3_000,
  pools: 2_000,
  tasks: 300,
  "pools in tasks": 300,
};

export const keysCampaign: Campaign = {
  summary: "14,800 generated programs with keys, under kills, failures, questions and deploys",
  async run({ seed, scale, log }) {
    process.env["PLEXUS_CHECK_RACES"] = "1";
    await using broker = await startBroker();
    await using mesh = await connect({ servers: broker.url, http: false, log: quiet });
    await using generators = await openGenerators(mesh);
    const lines: string[] = [];
    const faults: string[] = [];
    const figures: Record<string, unknown> = {};
    for (const [name, count] of Object.entries(REWRITTEN)) {
      const outcomes = await generators.run(name, "keys", seed, Math.ceil(count * scale));
      const { wrong, stopped, held } = (figures[name] = outcomes);
      faults.push(...[...wrong, ...stopped, ...held].map((line) => `${name} ${line}`));
      lines.push(`${name}: ${describeOutcomes(outcomes)}`);
      log(lines.at(-1)!);
    }
    return { ok: faults.length === 0, lines: [...lines, ...faults.slice(0, 20)], figures };
  },
};

function describeOutcomes({
  completed,
  executions,
  refused,
  wrong,
  stopped,
  held,
}: Outcomes): string {
  return `${completed} completed in ${executions} executions, ${refused} refused for a wait in a race; ${wrong.length} wrong, ${stopped.length} stopped, ${held.length} held (bar: 0 of each)`;
}
