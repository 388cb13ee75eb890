import { parseArgs } from "node:util";
import { agents } from "./agents.ts";
import { approvals } from "./approvals.ts";
import { callers } from "./callers.ts";
import { ceiling } from "./ceiling.ts";
import { drawChart } from "./charts/draw.ts";
import { writeTables } from "./charts/table.ts";
import { chat } from "./chat.ts";
import { CHAT_CONTENDERS, type ChatContender } from "./chat/contenders.ts";
import { consolePages } from "./console.ts";
import { conversations } from "./conversations.ts";
import { decide } from "./decide.ts";
import { DURABLE_CONTENDERS, durable } from "./durable.ts";
import { disks, events, previous, subscriptions } from "./events.ts";
import { fairness } from "./fairness.ts";
import { fanOut } from "./fan-out.ts";
import { files } from "./files.ts";
import { fleet } from "./fleet.ts";
import { forwarded } from "./forward.ts";
import { gateway } from "./gateway.ts";
import { growth } from "./growth.ts";
import { WORKLOAD_NAMES } from "./growth/sizes.ts";
import { heap } from "./heap.ts";
import { headroom } from "./headroom.ts";
import { quiet } from "./quiet.ts";
import { record } from "./records.ts";
import { replay } from "./replay.ts";
import { replicate } from "./replicate.ts";
import { asJson, asTable, reportOf } from "./report.ts";
import { type Bench, runRounds } from "./rounds.ts";
import { retention } from "./retention.ts";
import { rpc } from "./rpc.ts";
import { runs } from "./runs.ts";
import { scaleOut } from "./scale-out.ts";
import { start } from "./start.ts";
import { takeover } from "./takeover.ts";
import { tenfold } from "./tenfold.ts";
import { trading } from "./trading.ts";
import { lists } from "./lists.ts";
import { live } from "./live.ts";
import { longRun } from "./long-run.ts";
import { workspace } from "./workspace.ts";
import { writes } from "./writes.ts";
import { youngHeap } from "./young-heap.ts";

const benches: Record<string, Bench> = {
  rpc,
  trading,
  headroom,
  events,
  disks,
  previous,
  subscriptions,
  files,
  fleet,
  quiet,
  writes,
  agents,
  ceiling,
  "scale-out": scaleOut,
  fairness,
  "young-heap": youngHeap,
  "fan-out": fanOut,
  callers,
  replicate,
  workspace,
  live,
  decide,
  runs,
  approvals,
  gateway,
  forward: forwarded,
  console: consolePages,
  tenfold,
  replay,
  retention,
  "long-run": longRun,
  heap,
  start,
  takeover,
};

const chatContenders = Object.keys(CHAT_CONTENDERS) as ChatContender[];

const usage = `Usage: npm run bench -- chat [<conversations> [<turns>]] [--with <contenders>] [--defaults] [options]
       npm run bench -- durable [--with <contenders>] [options]
       npm run bench -- conversations [<idle> [<turns>]] [options]
       npm run bench -- growth [<workload>…] [options]
       npm run bench -- lists [<conversations>] [options]
       npm run bench -- ${Object.keys(benches).join("|")} [options]
       npm run bench -- charts

  --json      end with one line of JSON instead of a table
  --quick     fewer and shorter rounds, which are noisier
  --rounds    so many rounds, also of the short ones of --quick
  --record    keep the result in docs/measured and docs/benchmarks.md; "charts" draws those of chat and durable.
              These two are recorded only without --with, --defaults, --quick and <turns>
  --defaults  chat: leave the concurrency of the model's deployment at its default
  --with      only these contenders, with commas between them, in one round
              chat: ${chatContenders.join(", ")}
              durable: ${DURABLE_CONTENDERS.join(", ")}

The workloads of growth: ${WORKLOAD_NAMES.join(", ")}.
It is recorded only with all of them.

Exits 1 when a bar is missed or a contender is missing. PLEXUS_NATS_SERVER names the broker to measure on.`;

/** The contenders that `--with` names. Throws for an unknown one. */
function picked<Name extends string>(list: string | undefined, known: readonly Name[]) {
  return list?.split(",").map((name) => {
    const found = known.find((one) => one === name);
    if (found === undefined) throw new Error(`There is no contender "${name}".`);
    return found;
  });
}

/** Undefined when the command line makes no sense. */
function readArguments():
  | { name: string; bench: Bench; json: boolean; quick: boolean; record: boolean; rounds?: string }
  | "charts"
  | "help"
  | undefined {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        json: { type: "boolean", default: false },
        quick: { type: "boolean", default: false },
        rounds: { type: "string" },
        record: { type: "boolean", default: false },
        defaults: { type: "boolean", default: false },
        with: { type: "string" },
        help: { type: "boolean", default: false },
      },
    });
    if (values.help) return "help";
    if (!/^[1-9]\d*$/.test(values.rounds ?? "1")) return undefined;
    const [name = "", ...rest] = positionals;
    if (name === "charts" && rest.length === 0) return name;
    if (name === "growth" && !values.defaults && values.with === undefined) {
      if (rest.length === 0) return { name, bench: growth(WORKLOAD_NAMES), ...values };
      if (values.record) return undefined;
      return { name, bench: growth(picked(rest.join(), WORKLOAD_NAMES)!), ...values };
    }
    const sizes = rest.map(Number);
    if (sizes.length > 2 || !sizes.every((n) => Number.isInteger(n) && n > 0)) return undefined;
    const [count, turns] = sizes;
    // The page shows whole runs of these two only.
    const isPart =
      values.with !== undefined || values.defaults || values.quick || turns !== undefined;
    if (values.record && isPart && (name === "chat" || name === "durable")) return undefined;
    if (name === "chat") {
      const only = picked(values.with, chatContenders);
      const bench = chat({ conversations: count, turns, only, ...values });
      return { name: count === undefined ? name : `${name}-${count}`, bench, ...values };
    }
    if (name === "durable" && rest.length === 0 && !values.defaults) {
      return { name, bench: durable(picked(values.with, DURABLE_CONTENDERS)), ...values };
    }
    if (values.defaults || values.with !== undefined) return undefined;
    if (name === "lists" && turns === undefined) return { name, bench: lists(count), ...values };
    if (name === "conversations") {
      return { name, bench: conversations({ idle: count, turns, ...values }), ...values };
    }
    const bench = Object.hasOwn(benches, name) ? benches[name] : undefined;
    return bench === undefined || rest.length > 0 ? undefined : { name, bench, ...values };
  } catch {
    return undefined;
  }
}

const chosen = readArguments();
if (chosen === "help") console.log(usage);
else if (chosen === "charts") console.log(drawChart());
else if (chosen === undefined) {
  console.error(usage);
  process.exitCode = 2;
} else {
  const { name, bench, json, quick } = chosen;
  const log = (line: string): void => console.error(`bench ${name}: ${line}`);
  const rounds = chosen.rounds === undefined ? undefined : Number(chosen.rounds);
  const report = reportOf(name, await runRounds(bench, { quick, rounds, log }));
  console.log(json ? asJson(report) : asTable(report, bench.legend));
  if (chosen.record) {
    log(record(report, quick));
    writeTables();
  }
  process.exitCode = report.ratios.every(({ ok }) => ok) && !report.missing ? 0 : 1;
}
