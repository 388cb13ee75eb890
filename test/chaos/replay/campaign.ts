import { connect } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import type { Campaign } from "../campaign.ts";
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
