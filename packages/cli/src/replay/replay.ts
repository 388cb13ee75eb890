import { accessSync, constants } from "node:fs";
import { dirname } from "node:path";
import { setFlagsFromString } from "node:v8";
import { CONVERSATION_OUTCOMES, Candidate, replaySteps } from "@plexus/assistant";
import { openModels } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { InvalidArgumentError, Option, type Command } from "commander";
import {
  countArgument,
  inspectMesh,
  meshCommand,
  nameArgument,
} from "../arguments/mesh-options.ts";
import { sinceArgument } from "../arguments/time-argument.ts";
import { tokensOption, usdOption, withProgress } from "../llm/compare/cap.ts";
import { dollars } from "../terminal/dollars.ts";
import { EXIT, UsageError } from "../terminal/exit-codes.ts";
import { interruptible } from "../terminal/interrupt.ts";
import { saveLines } from "../terminal/lines.ts";
import { jsonOf, print, printJson } from "../terminal/output.ts";
import { boundYoungHeap } from "../terminal/young-heap.ts";
import { datasetRow } from "./dataset.ts";
import { dryRun } from "./dry-run.ts";
import { replayEvents } from "./event-replay.ts";
import { Findings, rounded } from "./findings.ts";
import { ReplayModels } from "./models.ts";
import { replayOpen } from "./open-replay.ts";
import type { ReplayOptions } from "./options.ts";
import { pageLines } from "./page.ts";
import { PaidAnswers } from "./paid-answers.ts";
import { printJsonReport, printReport, reasonLines, conclude, type Report } from "./report.ts";
import { runSteps, type Steps } from "./run.ts";
import { fileSource, storedSource, type Source } from "./sources.ts";
import { Spending } from "./spending.ts";
import { Trials } from "./trial.ts";
import { workingCopy } from "./working-copy.ts";

const HELP = `
Example: plexus replay support --since 7d --noise --html replay.html
         plexus replay triage.sort --since 12h --run ask --noise
         plexus replay --open

For an assistant, it runs no tool and writes to no conversation. With --from it needs no broker.
A listener sends nothing, and runs no tool of llm.run or languageModel(llm). The effects that --run
names really run, with all else that is in them, such as the tools of another client.
Exit code 1 if steps have changed (with --noise: more than by chance), or if the replay is incomplete.
With --open, it runs no effect, and exits with 1 if open work cannot continue or was not judged.`;

/** The options that apply only when models are called, and so conflict with the modes that call none. */
const ASKING = ["html", "fresh", "judge", "noise", "usd", "tokens", "dryRun"];

const FOR_OPEN = new Set(["open", "limit", "definition", "meshFile"]);
const FOR_LISTENERS = ["key", "sample", "run"];
const FOR_ASSISTANTS = [
  "from",
  "skipInvalid",
  "tenant",
  "outcome",
  "feedback",
  "speaker",
  "model",
  "recorded",
  "context",
  "oldModel",
  "dryRun",
  "save",
  "braintrust",
];

const time = (text: string): Date => sinceArgument(text).time;

const option = (flags: string, description: string) => new Option(flags, description);

/** `plexus replay` */
export function replayCommand(): Command {
  const groups = {
    "Which conversations:": [
      option("--from <files...>", "read exported conversations (.jsonl, .json), not the mesh's"),
      option("--skip-invalid", "for --from: name the lines that cannot be read, and go on"),
      option("--since <time>", "last used from this time on, or in the last 7d").argParser(time),
      option("--until <time>", "last used before this time").argParser(time),
      option("--tenant <name>", "only those of this tenant"),
      option("--outcome <outcome>", "a turn has ended so").choices(CONVERSATION_OUTCOMES),
      option("--feedback <rating>", "an answer has this rating").choices([
        "up",
        "down",
        "any",
        "none",
      ]),
      option("-n, --limit <n>", "at most so many (default: all)").argParser(countArgument),
      option("--speaker <assistant>", "replay this assistant's steps after hand-offs").argParser(
        nameArgument,
      ),
    ],
    "For a listener, beside --since, --until and --limit:": [
      option("--key <key>", "only the events of this key"),
      option("--sample <percent>", "only this share, the same each time").argParser(
        percentArgument,
      ),
      option("--run <effects...>", "run these effects again, or the model of these loops"),
    ],
    "Before a deploy:": [
      option("--open", "try the code on open tasks and events; without a name, the whole project"),
    ],
    "The candidate:": [
      option(
        "--definition <module>",
        "exports the assistant, or hosts the listener (default: this project's)",
      ),
      option(
        "--model <name>",
        "in place of its model: provider/model, or a group of the mesh file",
      ),
      option("--recorded", "try --model with each turn's recorded definition").conflicts([
        "definition",
        "context",
      ]),
      option("--context <json>", "the context for turns that have none").argParser(jsonArgument),
      option("--mesh-file <path>", "has the groups of models (default: mesh.ts of this project)"),
    ],
    "Comparing:": [
      option("--judge <model>", "a model decides whether two texts say the same"),
      option("--criterion <text>", "for --judge: what is true of an answer that has not changed"),
      option("--noise", "replay the old definition too, to tell a change from chance"),
      option("--old-model <name>", "for --noise, in place of the recorded model"),
    ],
    "Spending:": [
      usdOption(),
      tokensOption(),
      option("--concurrency <n>", "steps at once").argParser(countArgument).default(4),
      option("--dry-run", "count the steps and estimate the price; ask no model").conflicts("html"),
      option("--fresh", "discard the answers of an interrupted run"),
    ],
    "Files to write:": [
      option("--html <file>", "the report, with the changed steps side by side"),
      option("--save <file>", "only export the conversations, for --from").conflicts([
        ...ASKING,
        "braintrust",
        "model",
        "definition",
        "speaker",
        "context",
      ]),
      option("--braintrust <file>", "only export the steps, as a dataset in JSONL").conflicts(
        ASKING,
      ),
    ],
  };
  const command: Command = meshCommand(
    "replay",
    "try a changed assistant or listener on stored conversations or events",
  )
    .argument("[name]", "an assistant, or a listener as agent.capability", targetArgument)
    .addHelpText("after", HELP);
  for (const [heading, options] of Object.entries(groups))
    for (const one of options) command.addOption(one.helpGroup(heading));
  return command.action(async (assistant: string | undefined, options: ReplayOptions) => {
    if (options.open) {
      const isGiven = (key: string) => command.getOptionValueSource(key) === "cli";
      const others = Object.values(groups)
        .flat()
        .filter((one) => !FOR_OPEN.has(one.attributeName()));
      const unused = others.find((one) => isGiven(one.attributeName()));
      if (unused) throw new UsageError(`${unused.long} is not for --open.`);
      process.exitCode = await interruptible((signal) => replayOpen(assistant, options, signal));
      return;
    }
    if (assistant === undefined) command.error("error: missing required argument 'name'");
    const isListener = assistant.includes(".");
    const foreign = (isListener ? FOR_ASSISTANTS : FOR_LISTENERS).find((one) => one in options);
    const flag = command.options.find((one) => one.attributeName() === foreign)?.long;
    if (flag)
      throw new UsageError(`${flag} is not for ${isListener ? "a listener" : "an assistant"}.`);
    assertCompatibleOptions(options);
    // A replay keeps little, but by default V8 lets its garbage grow to several times that.
    boundYoungHeap();
    setFlagsFromString("--heap-growing-percent=30");
    if (options.html !== undefined) assertWritable(options.html);
    if (isListener) {
      process.exitCode = await interruptible((signal) => replayEvents(assistant, options, signal));
      return;
    }
    process.exitCode = await (options.from
      ? interruptible((signal) => start(assistant, options, undefined, signal))
      : inspectMesh(options, (mesh, signal) => start(assistant, options, mesh, signal)));
  });
}

function targetArgument(text: string): string {
  const parts = text.split(".");
  return parts.length === 2 ? parts.map((one) => nameArgument(one)).join(".") : nameArgument(text);
}

function percentArgument(text: string): number {
  const percent = Number(text.replace(/%$/, ""));
  if (percent > 0 && percent <= 100) return percent;
  throw new InvalidArgumentError("Use a percentage above 0 and up to 100.");
}

function jsonArgument(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw new InvalidArgumentError(`Use JSON, such as '{"plan":"pro"}'.`);
  }
}

/** Checks early that the report file can be written, since it is written only after all model calls have been paid for. */
function assertWritable(path: string): void {
  try {
    accessSync(dirname(path), constants.W_OK);
  } catch (error) {
    throw new UsageError(`--html ${path}: ${(error as Error).message}`);
  }
}

function assertCompatibleOptions({
  criterion,
  judge,
  oldModel,
  noise,
  recorded,
  model,
  from,
  skipInvalid,
}: ReplayOptions): void {
  if (skipInvalid && !from) throw new UsageError("--skip-invalid needs --from <files>.");
  if (criterion !== undefined && !judge) throw new UsageError("--criterion needs --judge <model>.");
  if (criterion?.trim() === "") throw new UsageError("--criterion is empty.");
  if (oldModel !== undefined && !noise) throw new UsageError("--old-model needs --noise.");
  if (recorded && !model) throw new UsageError("--recorded needs --model <name>.");
}

async function start(
  assistant: string,
  options: ReplayOptions,
  mesh: Mesh | undefined,
  signal: AbortSignal,
): Promise<number> {
  const source = await (mesh
    ? storedSource(mesh, assistant, options, signal)
    : fileSource(assistant, options));
  if (options.save) return saveConversations(source, options.save, options, signal);
  const { speaker = assistant, context, noise = false } = options;
  const copy = await workingCopy(speaker, options);
  await using models = new ReplayModels(options);
  await using words = await openModels({ groups: {} });
  await using opened = new AsyncDisposableStack();
  // A misspelled name is refused before anything is paid.
  for (const name of [options.model, options.judge, options.oldModel])
    if (name !== undefined) await models.named(name)(opened);
  const model = options.model === undefined ? undefined : models.named(options.model);
  const given = { assistant: copy?.assistant, model, lend: models.defined, context, mesh, signal };
  const how = {
    candidate: new Candidate(given),
    speaker,
    withOld: noise,
    rank: words.rank.bind(words),
  };
  let begun = 0;
  const steps = (async function* (): Steps {
    for await (const recording of source.read()) {
      signal.throwIfAborted();
      begun++;
      yield* replaySteps(recording, how);
    }
  })();
  if (options.braintrust) return saveDataset(steps, options.braintrust, options);
  if (options.dryRun)
    return (await dryRun(steps, source.count, models, options)) > 0 ? EXIT.failed : EXIT.ok;

  using findings = new Findings();
  using paid = await PaidAnswers.open(assistant, options);
  const spending = new Spending(options, signal);
  const trials = new Trials(options, models, paid, spending);
  const { spent } = spending;
  const progress = () =>
    `conversation ${begun} of ${source.count}: ${findings.counts.replayed} steps done, ${dollars(spent.usd, spent.unpriced)} spent`;
  const running = runSteps(steps, { trials, findings }, options.concurrency, signal);
  const stopped = (await withProgress(running, progress)) ?? null;
  const report: Report = {
    assistant: speaker,
    candidate: [copy?.path ?? "the recorded definitions", options.model]
      .filter(Boolean)
      .join(" with "),
    conversations: source.count,
    stopped,
    ...findings.summary(),
    spentUsd: rounded(spent.usd)!,
    unpriced: spent.unpriced,
    reused: paid.reused,
  };
  if (options.html) await saveLines(pageLines(report, findings), options.html, "--html");
  if (options.json) await printJsonReport(report, findings.sorted());
  else printReport(report, findings);
  return conclude(report, paid);
}

async function saveConversations(
  source: Source,
  path: string,
  { json }: ReplayOptions,
  signal: AbortSignal,
) {
  let conversations = 0;
  async function* lines() {
    for await (const recording of source.read()) {
      signal.throwIfAborted();
      conversations++;
      yield jsonOf(recording);
    }
  }
  await saveLines(lines(), path, "--save");
  if (json) printJson({ conversations, path });
  else print(`Conversations saved in ${path}: ${conversations}.`);
  return EXIT.ok;
}

async function saveDataset(steps: Steps, path: string, { json }: ReplayOptions) {
  using unasked = new Findings();
  let rows = 0;
  async function* lines() {
    for await (const step of steps) {
      if (step.is !== "ready") unasked.addUnasked(step);
      else yield (rows++, jsonOf(datasetRow(step)));
    }
  }
  await saveLines(lines(), path, "--braintrust");
  const { counts, reasons } = unasked.summary();
  if (json) printJson({ steps: rows, path, reasons });
  else print([`Steps saved in ${path}: ${rows}.`, ...reasonLines(reasons)].join("\n"));
  return counts.failed > 0 ? EXIT.failed : EXIT.ok;
}
