import { didYouMean, quote, truncate } from "@plexus/core";
import { Command, InvalidArgumentError } from "commander";
import { amountArgument } from "../../arguments/amount-argument.ts";
import { countArgument, meshOptions, type MeshOptions } from "../../arguments/mesh-options.ts";
import { dollars } from "../../terminal/dollars.ts";
import { EXIT, UsageError } from "../../terminal/exit-codes.ts";
import { interruptible } from "../../terminal/interrupt.ts";
import { note, oneLine, paint, print, printJson } from "../../terminal/output.ts";
import { printTable } from "../../terminal/table.ts";
import { FEATURES, type FeatureName } from "./features.ts";
import { subjectsOf, type Choice } from "./subjects.ts";
import { Trials, isPriced, skipped, type Trial } from "./trials.ts";

interface TestOptions extends Choice, Pick<MeshOptions, "json" | "timeout"> {
  readonly only?: readonly FeatureName[];
  readonly usd?: number;
  readonly tokens?: number;
}

const ALL = Object.keys(FEATURES) as FeatureName[];
/** The features that every agent needs of its model. Scripts rely on the exit code depending on these alone. */
const BASIC: ReadonlySet<FeatureName> = new Set(["text", "stream", "object", "tool"]);
const DEFAULT_USD = 0.5;
const DEFAULT_TOKENS = 100_000;
const HEADER = ["", "TRIED", "TIME", "COST", "ANSWER"];
const SHOWN = 80;
const COLOURS = {
  ok: "green",
  failed: "red",
  unconfirmed: "yellow",
  "not offered": "dim",
  skipped: "dim",
} as const;

/** `plexus llm test` */
export function llmTestCommand(): Command {
  const command = new Command("test")
    .description("try each feature of the model layer at your provider")
    .argument("[model]", "provider/model, as for --model")
    .option("--model <name>", "which model, such as anthropic/claude-haiku-4-5 (PLEXUS_LLM_MODEL)")
    .option("--base-url <url>", "of an OpenAI-compatible gateway (PLEXUS_LLM_BASE_URL)")
    .option("--provider <name>", "openai, anthropic, google and others (PLEXUS_LLM_PROVIDER)")
    .option("--embedding-model <name>", "for embeddings (PLEXUS_LLM_EMBEDDING_MODEL)")
    .option("--group <name>", "try each deployment of this group of the mesh file instead")
    .option(
      "--mesh-file <path>",
      "its gateway.models has the groups (default: mesh.ts of this project)",
    )
    .option("--only <features>", `try these, which must be ok: ${ALL.join(", ")}`, featuresArgument)
    .option(
      "--usd <dollars>",
      `the most to spend in total (default: ${DEFAULT_USD})`,
      amountArgument,
    )
    .option(
      "--tokens <count>",
      `the most tokens to use where a price is unknown (default: ${DEFAULT_TOKENS})`,
      countArgument,
    )
    .addHelpText(
      "after",
      "\nThe key is in PLEXUS_LLM_API_KEY or the provider's usual variable: on a command line, others could read it.\nExit code 1 when text, stream, object or tool does not work; with --only, when one of those named is not ok.",
    );
  for (const option of meshOptions()) {
    if (option.long === "--json" || option.long === "--timeout") command.addOption(option);
  }
  return command.action(async (model: string | undefined, options: TestOptions) => {
    if (model !== undefined && options.model !== undefined) {
      throw new UsageError("Name the model once: as the argument, or with --model.");
    }
    const named = model === undefined ? options : { ...options, model };
    process.exitCode = await interruptible((signal) => testModels(named, signal));
  });
}

async function testModels(options: TestOptions, signal: AbortSignal): Promise<number> {
  const { json, only, usd = DEFAULT_USD, tokens = DEFAULT_TOKENS } = options;
  const { name, language, embedding } = await subjectsOf(options);
  const wanted = ALL.filter((what) => only?.includes(what) ?? true);
  const others = wanted.filter((what) => what !== "embeddings");
  const plan = [
    ...language.flatMap((spec) => others.map((what) => ({ what, spec }))),
    ...(wanted.includes("embeddings") ? embedding : []).map((spec) => ({
      what: "embeddings" as const,
      spec,
    })),
  ];
  if (only !== undefined && others.length > 0 && language.length === 0) {
    throw new UsageError("The group embedding has only the feature embeddings.");
  }
  const specs = [...new Set(plan.map(({ spec }) => spec))];
  const unknown = (await Promise.all(specs.map(isPriced))).includes(false);
  if (unknown && options.usd !== undefined && options.tokens === undefined) {
    throw new UsageError(
      "A model's price is unknown, so --usd cannot hold. Add --tokens <count>, or give it a price.",
    );
  }
  const cap = `$${Number(usd.toFixed(2)) === usd ? usd.toFixed(2) : usd}${unknown ? `, and ${tokens} tokens where the price is unknown` : ""}`;
  if (!json) print(`Testing ${oneLine(name)}. Cap: ${cap}.`);

  const maker = new Trials({ usd, tokens }, options.timeout, signal);
  const made: Trial[] = [];
  for (const { what, spec } of plan) {
    if (!json && process.stderr.isTTY) note(paint("dim", `${what} …`));
    made.push(await maker.make(what, spec));
  }
  if (wanted.includes("embeddings") && embedding.length === 0) {
    const how = options.group === undefined ? "give --embedding-model" : "add the group embedding";
    made.push({ what: "embeddings", ...skipped(`No model for them: ${how}.`) });
  }

  const trials = made.map((trial) => Object.assign(trial, { ok: passes(trial, options) }));
  const strict = only !== undefined || options.group === "embedding";
  const ok = trials.every((trial) => trial.ok || !(strict || BASIC.has(trial.what)));
  const costUsd = trials.reduce((sum, trial) => sum + trial.costUsd, 0);
  const unpriced = trials.some((trial) => trial.unpriced);
  if (json) {
    const limits = { usd, ...(unknown && { tokens }) };
    printJson({ model: name, ok, trials, costUsd, ...(unpriced && { unpriced }), cap: limits });
  } else {
    printTrials(trials, options.group !== undefined);
    print(`${tally(trials)}. Cost: ${dollars(costUsd, unpriced)}.`);
  }
  return ok ? EXIT.ok : EXIT.failed;
}

function passes({ what, status }: Trial, { only, group }: TestOptions): boolean {
  if (only !== undefined || group === "embedding") return status === "ok";
  return BASIC.has(what) ? status === "ok" || status === "unconfirmed" : status !== "failed";
}

function printTrials(trials: readonly Trial[], byModel: boolean): void {
  const tables = Map.groupBy(trials, ({ model }) => (byModel ? model : undefined));
  for (const [model, own] of tables) {
    print(model === undefined ? "" : `\n${oneLine(model)}`);
    printTable(HEADER, own.map(row), { wrap: ["ANSWER"] });
  }
  print("");
}

function row({ what, status, ms, costUsd, unpriced, said }: Trial): string[] {
  const line = oneLine(said.replaceAll(/\s+/g, " "));
  const isAnswer = status === "ok" || (status === "unconfirmed" && what !== "price");
  return [
    paint(COLOURS[status], status),
    what,
    status === "skipped" ? "-" : `${ms} ms`,
    costUsd === 0 ? (unpriced ? "unknown" : "-") : dollars(costUsd, unpriced),
    isAnswer ? truncate(line, SHOWN) : line,
  ];
}

function tally(trials: readonly Trial[]): string {
  const counts = Object.keys(COLOURS).map(
    (status) => [trials.filter((trial) => trial.status === status).length, status] as const,
  );
  return counts.flatMap(([count, status]) => (count === 0 ? [] : `${count} ${status}`)).join(", ");
}

function featuresArgument(text: string, before: readonly FeatureName[] = []): FeatureName[] {
  const names = (text.match(/[^\s,]+/g) ?? [""]).map((name) => {
    const known = ALL.find((one) => one === name.toLowerCase());
    if (known !== undefined) return known;
    const hint = didYouMean(name, ALL) || ` There are ${ALL.join(", ")}.`;
    throw new InvalidArgumentError(`There is no feature ${quote(name)}.${hint}`);
  });
  return [...before, ...names];
}
