import { toTimerMs } from "@plexus/core";
import type { Price } from "@plexus/llm";
import { Command, InvalidArgumentError, Option } from "commander";
import { countArgument, durationArgument, repeatable } from "../arguments/mesh-options.ts";
import { positiveNumber, wholeNumber } from "../demo/numbers.ts";
import { interruptible } from "../terminal/interrupt.ts";
import type { CrewFlags } from "./session.ts";

const HELP = `
The key is in PLEXUS_LLM_API_KEY. The crew begins at HEAD, and adds only a branch.
The same command resumes a run that has not ended. --follow-up changes a plan, or continues a run that needs work.
Without arguments, a scripted crew works on a sample project.

Exit code 0: ready to merge, or nothing to change; 1: it needs work, or the budget or the model stopped it;
5: the time is up; 6: the plan waits for a yes.

Example:
  plexus crew . "Add a --dry-run flag" --provider ollama --model qwen3-coder --test "npm test"`;

const more = repeatable(String);

/** `plexus crew` */
export function crewCommand(): Command {
  return new Command("crew")
    .description("have coding agents work on your git repository, and get a branch")
    .argument("[folder]", "a git repository, or a folder in one")
    .argument("[request]", "what is to be done")
    .option("--test <command>", 'runs the tests; repeatable; "" for none (default: guessed)', more)
    .option("--check <command>", "must pass too, such as a linter; repeatable", more)
    .option("--branch <name>", "a new branch (default: crew/ and the request's first words)")
    .option("-y, --yes", "agree to the plan without being asked")
    .option("--resume", "continue the folder's last unfinished run")
    .addOption(
      new Option("--fresh", "forget an unfinished run of this request").conflicts("resume"),
    )
    .addOption(
      new Option("--follow-up <request>", "change the last plan, or continue a run that needs work")
        .argParser(words)
        .conflicts("fresh"),
    )
    .option("--json", "the report as JSON")
    .optionsGroup("Model:")
    .option("--model <name>", "which model, such as anthropic/claude-sonnet-4-6 (PLEXUS_LLM_MODEL)")
    .option("--provider <name>", "openai, anthropic, ollama and others (PLEXUS_LLM_PROVIDER)")
    .option("--base-url <url>", "of a gateway or a local model (PLEXUS_LLM_BASE_URL)")
    .option("--price <in,out>", "dollars for a million tokens, such as 3,15", price)
    .option("--max-tokens <count>", "the longest answer (default: 8000)", countArgument)
    .optionsGroup("Limits, over all resumes:")
    .option("--usd <dollars>", "money (default: 5)", positiveNumber)
    .option(
      "--tokens <count>",
      "tokens (default for an unknown or no price: 2000000)",
      countArgument,
    )
    .option("--time <duration>", "working time (default: 30m)", ms)
    .option("--agents <count>", "implementers at a time (default: 4)", countArgument)
    .option("--rounds <count>", "repairs after tests and review (default: 2)", wholeNumber)
    .optionsGroup("Where tests run:")
    .addOption(
      new Option("--sandbox <kind>", "default: bubblewrap; copy isolates nothing").choices([
        "bubblewrap",
        "copy",
      ]),
    )
    .option("--allow <command>", "with --sandbox copy, agents may run this too; repeatable", more)
    .option("--with <path>", "an ignored or outside path that they need; repeatable", more)
    .option("--env <name>", "a variable that they need; repeatable", repeatable(variable))
    .option("--network", "let them reach the network")
    .option("--test-timeout <duration>", "for each command (default: 5m)", ms)
    .addHelpText("after", HELP)
    .action(async (folder: string | undefined, request: string | undefined, flags: CrewFlags) => {
      const { crewSession } = await import("./session.ts");
      process.exitCode = await interruptible((signal) =>
        crewSession(folder, request?.trim(), flags, signal),
      );
    });
}

function words(text: string): string {
  if (text.trim() === "") throw new InvalidArgumentError("Say what is to be done or changed.");
  return text.trim();
}

function variable(text: string): string {
  if (!/^\w+$/.test(text))
    throw new InvalidArgumentError("Give only the name: the value is that of your environment.");
  return text;
}

function ms(text: string): number {
  return toTimerMs(durationArgument(text));
}

function price(text: string): Price {
  const found = /^(\d+(?:\.\d+)?),(\d+(?:\.\d+)?)$/.exec(text);
  if (!found) throw new InvalidArgumentError("Use the prices of input and output, such as 3,15.");
  return { input: Number(found[1]), output: Number(found[2]) };
}
