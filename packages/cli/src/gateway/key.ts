import { defined } from "@plexus/core";
import { Command, Option } from "commander";
import { amountArgument } from "../arguments/amount-argument.ts";
import { countArgument, nameArgument } from "../arguments/mesh-options.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { print, printJson } from "../terminal/output.ts";

interface KeyOptions {
  readonly agents?: string[];
  readonly publishes?: string[];
  readonly models?: string[];
  readonly usd?: number;
  readonly tokens?: number;
  readonly per?: "day" | "month";
  readonly console?: "read" | "write";
  readonly json?: true;
}

const list = (text: string) => text.split(",").map((one) => one.trim());

/** `plexus gateway key` */
export function keyCommand(): Command {
  return new Command("key")
    .description("make an API key, and print the entry that admits it")
    .argument("<name>", "who it is for", nameArgument)
    .option(
      "--agents <list>",
      'what it may call, comma separated: "desk", "desk.quote" or "*"',
      list,
    )
    .option(
      "--publishes <list>",
      'the topics on which it may publish, without their parameters, or "*"',
      list,
    )
    .option("--models <list>", 'the groups of models that it may ask at /v1, or "*"', list)
    .option("--usd <dollars>", "what it may spend on them", amountArgument)
    .option("--tokens <count>", "how many tokens it may use of them", countArgument)
    .addOption(
      new Option("--per <period>", "when the budget resets (default: never)").choices([
        "day",
        "month",
      ]),
    )
    .addOption(
      new Option(
        "--console <right>",
        "admit it to the console, which shows the whole mesh",
      ).choices(["read", "write"]),
    )
    .option("--json", "machine-readable output")
    .action(makeKey);
}

async function makeKey(name: string, options: KeyOptions): Promise<void> {
  const { agents, publishes, models, usd, tokens, per, console } = options;
  if ((agents ?? publishes ?? models ?? console) === undefined)
    throw new UsageError(
      "Say what the key is for: --agents <list>, --models <list>, --console <right>, --publishes <list>, or several.",
    );
  const limited = (usd ?? tokens) !== undefined;
  if (limited ? !models : per)
    throw new UsageError("A budget needs --models, and --usd or --tokens.");
  if (models?.includes(""))
    throw new UsageError("--models takes names of groups, with commas between them.");
  if (publishes?.some((one) => !/^(\*|[\w.-]+)$/.test(one)))
    throw new UsageError(
      "--publishes takes topics without their parameters: bars for bars.{symbol}.",
    );
  const { checkGatewayOptions, createApiKey } = await import("@plexus/gateway");
  const { key, hash } = createApiKey();
  const modelBudget = defined({ usd, tokens, per });
  const entry = {
    name,
    agents: agents ?? [],
    ...(publishes && { publishes }),
    ...(models && { models }),
    ...(limited && { modelBudget }),
    ...(console && { console }),
    hash,
  };
  try {
    checkGatewayOptions({ secret: undefined, callers: { keys: [entry] } });
  } catch {
    throw new UsageError(
      '--agents takes names such as "desk", "desk.quote" or "*", with commas between them.',
    );
  }
  if (options.json) return printJson({ key, entry });
  print(`Give this key to ${name}. It is stored nowhere:\n\n  ${key}\n`);
  print("Add this to gateway: { callers: { keys: [ … ] } } in the mesh file. It is no secret:\n");
  print(`  ${asSource(entry)},`);
}

function asSource(value: unknown): string {
  if (typeof value !== "object" || Array.isArray(value)) return JSON.stringify(value);
  const fields = Object.entries(value!).map(([key, one]) => `${key}: ${asSource(one)}`);
  return `{ ${fields.join(", ")} }`;
}
