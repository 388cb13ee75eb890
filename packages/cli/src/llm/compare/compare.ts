import { defined } from "@plexus/core";
import { openModels } from "@plexus/llm";
import { Command } from "commander";
import { amountArgument, wholeAmountArgument } from "../../arguments/amount-argument.ts";
import { countArgument, meshOptions } from "../../arguments/mesh-options.ts";
import { dollars } from "../../terminal/dollars.ts";
import { EXIT, UsageError } from "../../terminal/exit-codes.ts";
import { interruptible } from "../../terminal/interrupt.ts";
import { note, oneLine, print, printJson, shorten } from "../../terminal/output.ts";
import { capOf, tokensOption, usdOption, withProgress, type CapOptions } from "./cap.ts";
import { contendersOf, type Choice } from "./contenders.ts";
import { loadJudge, modelJudge } from "./judge.ts";
import { readPrompts } from "./prompt-files.ts";
import type { Prompt } from "./prompt.ts";
import { printReport, summarize } from "./report.ts";
import { runTrials, type Comparison } from "./trials.ts";

interface CompareOptions extends Choice, CapOptions {
  readonly check?: string;
  readonly judge?: string;
  readonly criterion?: string;
  readonly maxTokens: number;
  readonly system?: string;
  readonly temperature?: number;
  readonly seed?: number;
  readonly concurrency: number;
  readonly dryRun?: true;
  readonly json?: true;
}

/** `plexus llm compare` */
export function llmCompareCommand(): Command {
  const command = new Command("compare")
    .description("run your prompts over models, and compare quality, cost and latency")
    .argument(
      "<prompts>",
      "a file (.csv, .tsv, .jsonl, .json, .yaml, .txt), a folder, or - for standard input",
    )
    .option(
      "--models <list>",
      "groups of the mesh file, provider/model, or models at PLEXUS_LLM_BASE_URL (default: all groups)",
      (text, before?: string[]) => [...(before ?? []), ...(text.match(/[^\s,]+/g) ?? [])],
    )
    .option(
      "--check <module>",
      "exports (answer, row) => true, false, 0 to 1, or what is wrong (default: the answer has row.expected)",
    )
    .option("--judge <model>", "a model decides whether an answer agrees with row.expected")
    .option("--criterion <text>", "for --judge, in place of that: what is true of a good answer")
    .option(
      "--cheap-first",
      "also measure the first model, with the last one where the check fails",
    )
    .addOption(usdOption())
    .addOption(tokensOption())
    .option("--max-tokens <count>", "of one answer", countArgument, 2_048)
    .option("--system <text>", "instructions before every prompt")
    .option("--temperature <n>", "default: each model's own", amountArgument)
    .option("--seed <n>", "for models that take one", wholeAmountArgument)
    .option("--concurrency <n>", "prompts at once", countArgument, 4)
    .option(
      "--mesh-file <path>",
      "its gateway.models has the groups (default: mesh.ts of this project)",
    )
    .option("--dry-run", "show the prompts as they are read, and the price; ask no model")
    .addHelpText(
      "after",
      "\nIt needs no broker. Exit code 1 when the cap has ended it, or a model gave no answer.",
    );
  for (const option of meshOptions()) {
    if (option.long === "--json" || option.long === "--timeout") command.addOption(option);
  }
  return command.action(async (path: string, options: CompareOptions) => {
    const prompts = await readPrompts(path);
    process.exitCode = await interruptible((signal) => compare(prompts, options, signal));
  });
}

async function compare(
  prompts: Prompt[],
  options: CompareOptions,
  signal: AbortSignal,
): Promise<number> {
  const { maxTokens, concurrency, timeout, system, temperature, seed, json } = options;
  if (options.criterion !== undefined && options.judge === undefined)
    throw new UsageError("--criterion needs --judge <model>.");
  if (options.check && options.judge) throw new UsageError("Give --check or --judge, not both.");
  const check = await loadJudge(options.check);
  const unchecked =
    (options.check ?? options.criterion)
      ? 0
      : prompts.filter(({ row }) => row.expected === undefined).length;
  if (options.cheapFirst && unchecked === prompts.length)
    throw new UsageError(
      "--cheap-first needs a way to check answers. Give --check, or add the field expected to the prompts.",
    );
  const { groups, names } = await contendersOf(options);
  const judges = options.judge === undefined ? [] : [options.judge];
  const { cheapFirst: _, ...choice } = options;
  const judging = judges.length > 0 && (await contendersOf({ ...choice, models: judges })).groups;
  await using llm = await openModels({ groups: { ...judging, ...groups }, maxTokens });
  const bytes = Buffer.byteLength(
    JSON.stringify(prompts.map(({ messages }) => [system, messages])),
  );
  const typical = { inputTokens: Math.ceil(bytes / 4 / prompts.length), outputTokens: maxTokens };
  const quotes = names.map((name) => llm.quote(name, typical).usd);
  const asked = [...new Set([...names, ...judges])];
  const unpriced = asked.filter((name) => llm.quote(name, typical).usd === undefined);
  const { usd, tokens, unknown, capsOf } = capOf(options, unpriced);
  const longestUsd = prompts.length * quotes.reduce<number>((sum, one) => sum + (one ?? 0), 0);
  if (!json) {
    note(
      `Prompts: ${prompts.length}. Models: ${names.length}. Cap: $${usd}${tokens ? ` and ${tokens} tokens` : ""}. Cost if every answer takes ${maxTokens} tokens: ${dollars(longestUsd, Boolean(unknown))}.`,
    );
    if (unknown) note(`${unknown}: only the cap in tokens holds there.`);
    if (unchecked > 0)
      note(`Not checked: ${unchecked}. Give them a field expected, or use --check.`);
  }
  if (options.dryRun) {
    if (json) printJson({ models: names, longestUsd: unknown ? null : longestUsd, prompts });
    else for (const one of prompts) print(asRead(one));
    return EXIT.ok;
  }
  const settings = { ...(system && { system }), ...defined({ temperature, seed }) };
  const judged = { usd: 0, unpriced: unpriced.some((name) => judges.includes(name)) };
  const judge = options.judge
    ? modelJudge(llm, options.judge, options.criterion, {
        budget: capsOf(options.judge),
        onCharge: ({ costUsd }) => void (judged.usd += costUsd),
      })
    : check;
  return await hold(
    { llm, groups, names, judge, judged, settings, capsOf, concurrency, timeout, signal },
    prompts,
    json,
  );
}

async function hold(comparison: Comparison, prompts: Prompt[], json = false): Promise<number> {
  let done = 0;
  const progress = json ? undefined : () => `${done} of ${prompts.length} done`;
  const outcome = await withProgress(
    runTrials(comparison, prompts, () => done++),
    progress,
  );
  const { rounds, spentUsd, unpriced, stopped } = outcome;
  const models = summarize(comparison, outcome);
  if (json) {
    printJson({
      prompts: prompts.length,
      compared: done,
      stopped,
      spentUsd,
      unpriced,
      models,
      trials: rounds.flat(),
    });
  } else {
    if (done > 0) printReport(models, outcome);
    print(`\nCompared: ${done} of ${prompts.length}. Spent: ${dollars(spentUsd, unpriced)}.`);
    if (stopped === "cap")
      note("The next answer could exceed the cap. Raise --usd or --tokens, or lower --max-tokens.");
  }
  comparison.signal.throwIfAborted();
  return stopped || models.some(({ errors }) => errors > 0) ? EXIT.failed : EXIT.ok;
}

function asRead({ place, row: { prompt, expected } }: Prompt): string {
  const then = expected === undefined ? "" : ` → ${shorten(JSON.stringify(expected))}`;
  return oneLine(`${place}: ${shorten(prompt)}${then}`);
}
