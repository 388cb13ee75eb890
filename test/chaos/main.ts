import { parseArgs } from "node:util";
import { autoscaleCampaign } from "./autoscale/campaign.ts";
import { backupCampaign } from "./backups/campaign.ts";
import type { Campaign } from "./campaign.ts";
import { claimCampaign } from "./claims/campaign.ts";
import { crewCampaign } from "./crew/campaign.ts";
import { eventCampaign } from "./events/campaign.ts";
import { restartCampaign } from "./events/restarts.ts";
import { failingCampaign } from "./failing.ts";
import { fullTests } from "./full-tests.ts";
import { graphCampaign } from "./graphs.ts";
import { jobCampaign } from "./job-trees/campaign.ts";
import { linearizabilityCampaign } from "./linearizability.ts";
import { livingHostCampaign } from "./living-hosts.ts";
import { outageCampaign } from "./outage.ts";
import { invoiceCampaign } from "./python/invoices.ts";
import { ticketCampaign } from "./python/tickets.ts";
import { rateLimitCampaign } from "./rate-limit.ts";
import { recoveryCampaign } from "./recovery.ts";
import { simulatedReplicas } from "./replica-schedules.ts";
import { replicaCampaign } from "./replicas.ts";
import { keysCampaign } from "./replay/campaign.ts";
import { rollingCampaign } from "./rolling.ts";
import { ruleCampaign } from "./rules.ts";
import { scheduleCampaign } from "./schedules.ts";
import { shardCampaign } from "./shards.ts";
import { stalledCallerCampaign } from "./stalled-callers.ts";
import { isRunName, sweepCampaign } from "./sweep/campaign.ts";
import { taskCampaign } from "./tasks.ts";
import { agentCampaign } from "./tool-loops/campaign.ts";
import { tradingCampaign } from "./trading/campaign.ts";
import { securedWeekCampaign } from "./week-secured/campaign.ts";
import { weekCampaign } from "./week/campaign.ts";
import { workspaceCampaign } from "./workspaces.ts";

const campaigns: Record<string, Campaign> = {
  tasks: taskCampaign("single"),
  "tasks-cluster": taskCampaign("cluster"),
  "stalled-callers": stalledCallerCampaign,
  events: eventCampaign,
  week: weekCampaign,
  "week-secured": securedWeekCampaign,
  trading: tradingCampaign,
  claims: claimCampaign,
  restarts: restartCampaign,
  backups: backupCampaign,
  recovery: recoveryCampaign,
  schedules: scheduleCampaign,
  autoscale: autoscaleCampaign,
  rolling: rollingCampaign,
  "living-hosts": livingHostCampaign,
  shards: shardCampaign,
  linearizability: linearizabilityCampaign,
  workspace: workspaceCampaign,
  crew: crewCampaign,
  replicate: replicaCampaign,
  "replicate-sim": simulatedReplicas,
  graphs: graphCampaign,
  keys: keysCampaign,
  agents: agentCampaign,
  python: invoiceCampaign,
  "python-tickets": ticketCampaign("stub"),
  "python-llama": ticketCampaign("llama"),
  jobs: jobCampaign,
  rules: ruleCampaign,
  outage: outageCampaign,
  failing: failingCampaign,
  "rate-limit": rateLimitCampaign,
  sweep: sweepCampaign,
  tests: fullTests,
};

const width = Math.max(...Object.keys(campaigns).map((name) => name.length));
const usage = `Usage: npm run chaos [-- name…] [--seed <n>] [--scale <0…1>] [--faults <kind,…>] [--seconds <n>] [--only <run>] [--json]

${Object.entries(campaigns)
  .map(([name, { summary }]) => `  ${name.padEnd(width)}  ${summary}`)
  .join("\n")}

All of them unless some are named; --scale 0.1 runs a tenth of each. Exits 1 when a promise does not hold.
--seconds is the length of the outage in the campaign of that name, and of the whole campaigns restarts and trading.
TRADING_RATE sets the signals a second of trading.
--only repeats one run of sweep, by the name that its failure has printed.
--faults chooses kinds of fault for agents: ${agentCampaign.faults?.join(", ")};
for events: ${eventCampaign.faults?.join(", ")};
for week: ${weekCampaign.faults?.join(", ")};
for living-hosts: ${livingHostCampaign.faults?.join(", ")};
for rules, rows and kinds of work, of which outage takes the kinds: ${ruleCampaign.faults?.join(", ")};
for sweep, scenarios and faults: ${sweepCampaign.faults?.join(", ")};
and for stalled-callers: ${stalledCallerCampaign.faults?.join(", ")}.`;

/** Undefined when the command line makes no sense. */
function readArguments() {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        seed: { type: "string", default: String(Date.now() % 1_000_000) },
        scale: { type: "string", default: "1" },
        faults: { type: "string" },
        seconds: { type: "string" },
        only: { type: "string" },
        json: { type: "boolean", default: false },
        help: { type: "boolean", default: false },
      },
    });
    const [seed, scale] = [Number(values.seed), Number(values.scale)];
    if (!positionals.every((name) => Object.hasOwn(campaigns, name))) return undefined;
    if (!(Number.isInteger(seed) && seed >= 0 && scale > 0 && scale <= 1)) return undefined;
    const names = positionals.length > 0 ? positionals : Object.keys(campaigns);
    const faults = values.faults?.split(",");
    const isKnown = (fault: string) =>
      names.every((name) => campaigns[name]!.faults?.includes(fault));
    if (faults?.every(isKnown) === false) return undefined;
    const seconds = values.seconds === undefined ? undefined : Number(values.seconds);
    const isTimed = ["outage", "restarts", "trading"].some((name) => names.includes(name));
    if (seconds !== undefined && !(seconds > 0 && isTimed)) return undefined;
    const { only } = values;
    if (only !== undefined && !(names.join() === "sweep" && isRunName(only))) return undefined;
    return { names, seed, scale, faults, seconds, only, json: values.json, help: values.help };
  } catch {
    return undefined;
  }
}

const chosen = readArguments();
if (chosen === undefined || chosen.help) {
  console.error(usage);
  process.exitCode = chosen?.help ? 0 : 2;
} else {
  const { names, seed, scale, faults, seconds, only, json } = chosen;
  for (const name of names) {
    const log = (line: string): void => console.error(`chaos ${name}: ${line}`);
    log(`seed ${seed}`);
    const { ok, lines, figures } = await campaigns[name]!.run({
      seed,
      scale,
      faults,
      seconds,
      only,
      log,
    });
    if (json) console.log(JSON.stringify({ chaos: name, seed, ok, ...figures }));
    else console.log([name, ...lines, ok ? "ok" : "FAILED", ""].join("\n"));
    if (!ok) process.exitCode = 1;
  }
}
