import { connect } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import type { Campaign } from "../campaign.ts";
import { quiet } from "../quiet.ts";
import { openGenerators, type Outcomes } from "./rewritten.ts";
import { tryNodes, tryTasks, type Tally } from "./trials.ts";

const NODES = 10_000;
const TASKS = 500;

export const replayCampaign: Campaign = {
  summary: "10,000 generated nodes and 500 tasks with parallel effects, killed at their writes",
  async run({ seed, scale, log }) {
    process.env["PLEXUS_CHECK_RACES"] = "1"; // the trials expect a wait in a race to be refused
    const nodes = await tryNodes(seed, Math.ceil(NODES * scale));
    log(describe("nodes", nodes));
    await using broker = await startBroker();
    await using mesh = await connect({ servers: broker.url, http: false });
    const tasks = await tryTasks(mesh, seed, Math.ceil(TASKS * scale));
    const wrong = [...nodes.wrong, ...tasks.wrong];
    return {
      ok: wrong.length === 0,
      lines: [describe("nodes", nodes), describe("tasks", tasks), ...wrong.slice(0, 20)],
      figures: { nodes, tasks },
    };
  },
};

function describe(what: string, { programs, kills, stopped, refused, wrong }: Tally): string {
  return `${programs} ${what}, ${kills} kills: ${wrong.length} wrong (bar: 0), ${stopped} stopped as they cannot be replayed, ${refused} for a wait in a race`;
}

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
