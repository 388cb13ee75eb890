import {
  Command,
  demoBroker,
  EXIT,
  type ExitCode,
  fired,
  interruptible,
  describeModel,
  positiveNumber,
  printJson,
  describeSecurity,
  securityOf,
  wholeNumber,
  withAccess,
  withSecurity,
  write,
} from "@plexus/cli/demo";
import { namesModel } from "../agents/models.ts";
import { measureScaling, type Scaling } from "../agents/adviser.ts";
import { roles } from "../contracts/roles.ts";
import { Role } from "../contracts/run-plan.ts";
import { Desk, type Progress } from "../desk/desk.ts";
import { matchesCalmRun } from "../desk/calm-run.ts";
import { loadDataset } from "../market/dataset.ts";
import { feedSchedule } from "../market/feed-schedule.ts";
import { Chaos } from "./chaos.ts";
import {
  type DemoOptions,
  replicaCount,
  runPlan,
  modelSeconds,
  signalRate,
  stays,
  symbolCount,
} from "./options.ts";
import { adviserProcesses, startSeats } from "./processes.ts";
import { reportJson, reportText, type Trials } from "./report.ts";
import { startGuide } from "./guide.ts";
import { LlmFaults } from "./llm-faults.ts";
import { demoView } from "./view.ts";

export { startSeats };

/** Environment that makes the agents record traces and model calls for the console. */
const RECORDING = {
  PLEXUS_TRACES: process.env["PLEXUS_TRACES"] || "0.01",
  PLEXUS_TRACES_CONTENT: process.env["PLEXUS_TRACES_CONTENT"] || "1",
  PLEXUS_LLM_CALLS: process.env["PLEXUS_LLM_CALLS"] || "content",
};

/** `plexus demo`. Exits with code 1 if messages were lost, the ledger differs from the reference, or a process keeps dying. */
export function command(): Command {
  const demo = new Command("demo")
    .description("run the trading mesh: a dozen agent processes on real market data")
    .option("--rate <signals/s>", "offered load, open loop, up to 200000; default 500", signalRate)
    .option("--seconds <s>", "how long to publish; default: all real bars, or 20", positiveNumber)
    .option(
      "--symbols <n>",
      "synthetic symbols, up to 10000; 0: the real ones. Default 100 with --rate",
      symbolCount,
    )
    .option("--seed <n>", "seed of the synthetic symbols", wholeNumber, 1)
    .option(
      "--replicas <role=n>",
      "processes of a role, repeatable; default 1 of each",
      replicaCount,
    )
    .option("--server <url>", "a running NATS server; default: an embedded one")
    .option(
      "--chaos",
      "kill a random process every second, and once the broker; have others fail, lie and hang; end with the same ledger",
    )
    .option(
      "--llm-faults",
      "ask a stub model that fails 30 % of the time and is out in the middle of the run",
    )
    .option(
      "--model-seconds <s>",
      "how long agents wait for a model before they go on without; default 3",
      modelSeconds,
    )
    .option(
      "--stay",
      "keep the mesh and its console after the report, until Ctrl-C; default of a plain run at a terminal",
    )
    .option("--no-stay", "end with the report")
    .option("--json", "end with one line of JSON; progress goes to stderr")
    .addHelpText("after", `\nRoles: ${Role.options.join(", ")}.`)
    .action(async (options: DemoOptions) => {
      let earned: ExitCode | undefined;
      const run = interruptible((stop) => runDemo(options, stop, (code) => (earned = code)));
      // After the report, Ctrl-C is the ordinary way to leave.
      process.exitCode = await run.catch((error: unknown) => earned ?? Promise.reject(error));
    });
  return withAccess(withSecurity(demo, ["server"]));
}

/** Runs the demo with live progress and a final report. Aborting `stop` ends the run early but gracefully. */
async function runDemo(
  options: DemoOptions,
  stop: AbortSignal,
  onStay: (code: ExitCode) => void,
): Promise<ExitCode> {
  const plan = runPlan(options, feedSchedule(loadDataset(), { symbols: 0, seed: 0 }).length);
  const out = options.json ? process.stderr : process.stdout;
  const view = demoView(out, plan);
  const say = (line: string): void => view.say(line);
  const model = options.llmFaults || !namesModel(process.env) ? undefined : await describeModel();
  const security = securityOf(options, roles);
  await using broker = await demoBroker(options.server, say, security);
  await using mesh = await broker.join("desk");
  await using desk = await Desk.open(mesh, plan);
  await using faults = options.llmFaults ? await LlmFaults.start(plan.seed) : undefined;
  say(
    `Plexus trading demo: ${desk.seatNames.length} agent processes, nats-server ${broker.version} at ${broker.address}, mesh ${broker.mesh}`,
  );
  if (security) say(describeSecurity(security));
  const staying = stays(options);
  let notice: string | undefined;
  await using pages = options.json && !staying ? undefined : await broker.console(() => notice);
  await using guide = pages && plan.clientOrder ? await startGuide(pages, say) : undefined;
  if (model !== undefined) say(`Headlines and commentary by ${model}.`);
  if (faults) say(`The model is a stub at ${faults.address}, which fails 30 % of the time.`);
  const stopping = () =>
    say("Stopping: what was published is still processed. Press Ctrl-C again to leave at once.");
  stop.addEventListener("abort", stopping);
  const records = guide && !security && options.server === undefined;
  await using processes = await startSeats(broker, plan.replicas, {
    ...(records && RECORDING),
    ...faults?.env,
  });
  const progress = (): Progress => desk.progress();
  faults?.follow({ plan, progress, say });
  using chaos = options.chaos && new Chaos({ plan, processes, broker, desk, progress, say });
  const drawing = setInterval(() => {
    const now = progress();
    view.show(now);
    for (const { seat, pid } of now.silent) {
      if (processes.kill(seat, pid)) say(`${seat} (pid ${pid}) hangs: killed, another one begins`);
    }
  }, view.everyMs);
  const outcome = await desk.run(stop, processes.died).finally(() => {
    clearInterval(drawing);
    view.close();
    notice = "The replay of market data is over.";
  });
  const scale = async (): Promise<Scaling> => {
    await processes[Symbol.asyncDispose]();
    await using advisers = adviserProcesses(await broker.accessFor("adviser", "adviser"));
    return await measureScaling(mesh, () => advisers.start());
  };
  // Skip the scaling measurement if the user stopped the run. If the measurement fails, the report is still printed.
  const scaling =
    chaos && !outcome.stopped && !staying
      ? await scale().catch((error: Error) => say(`No scorecard: ${error.message}`))
      : undefined;
  const trials: Trials = {
    ...(chaos && {
      chaos: {
        kills: chaos.kills,
        brokerRestarts: chaos.brokerRestarts,
        misconduct: chaos.misconduct,
      },
    }),
    ...(scaling && { scaling }),
    ...(faults && { llm: faults.trial(outcome) }),
    ...((chaos ?? faults) && { ledgerMatches: matchesCalmRun(outcome) }),
  };
  write(out, reportText(outcome, broker.version, trials));
  const audit = await broker.audit();
  if (options.json)
    printJson({
      ...reportJson(outcome, broker.version, trials),
      protection: security?.protection,
      audit,
    });
  const sound = outcome.lost === 0 && outcome.error === undefined && trials.ledgerMatches !== false;
  const code = sound ? EXIT.ok : EXIT.failed;
  if (guide === undefined || stop.aborted) return code;
  if (staying) {
    chaos?.[Symbol.dispose]();
    stop.removeEventListener("abort", stopping);
    onStay(code);
    if (!security)
      say(
        `\nThe plexus command reaches this mesh with --server ${broker.address} --mesh ${broker.mesh}.`,
      );
    say(`\n${guide.next()}\nThe mesh keeps running until you press Ctrl-C.`);
    await fired(stop);
  } else
    say(
      "\nThe console ends here. To approve the large order in your own time, run the demo with --stay.",
    );
  return code;
}
