import {
  budgetBucket,
  listBudgets,
  readBudget,
  releaseBudget,
  setBudget,
  type Amount,
  type BudgetReport,
} from "@plexus/llm";
import { MeshError, defined } from "@plexus/core";
import { Command, InvalidArgumentError } from "commander";
import { UsageError } from "../terminal/exit-codes.ts";
import { amountArgument, wholeAmountArgument } from "../arguments/amount-argument.ts";
import { meshCommand, withMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

const HEADER = ["BUDGET", "SPENT", "SET ASIDE", "LIMIT", "USED", "PROCESSES"];
const NAMES =
  "mesh, agent:NAME, tenant:NAME, run:NAME, caller:NAME or request:ID, with day: or month: before a daily or monthly one";

/** `plexus llm budget ls|set|release` */
export function llmBudgetCommand(): Command {
  return new Command("budget")
    .description("see and set what may be spent on models")
    .addCommand(listCommand())
    .addCommand(setCommand())
    .addCommand(releaseCommand());
}

function listCommand(): Command {
  return meshCommand("ls", "list the budgets")
    .addHelpText(
      "after",
      "\nSET ASIDE is for calls under way. That of a dead process is returned by the next process that uses the budget, less what it may have spent. With --json: one array.",
    )
    .inspectAction(async (mesh, options: MeshOptions) => {
      const reports = await listBudgets(budgetBucket(mesh));
      if (options.json) printJson(reports.map(asJson));
      else if (reports.length === 0) print(`No budgets in mesh ${mesh.mesh}.`);
      else printReports(reports);
    });
}

function setCommand(): Command {
  return meshCommand("set", "set a budget's limit, from the next calls on")
    .argument("<budget>", NAMES, budgetArgument)
    .option("--usd <dollars>", "US dollars", amountArgument)
    .option("--tokens <count>", "tokens, of input and output together", wholeAmountArgument)
    .addHelpText(
      "after",
      "\nA limit that you leave out is removed. Calls must be charged to it: see openModels({ budgets }).",
    )
    .action((name: string, options: MeshOptions & { usd?: number; tokens?: number }) => {
      const { usd, tokens } = options;
      if (usd === undefined && tokens === undefined)
        throw new UsageError("Name --usd, --tokens or both.");
      return withMesh(options, async (mesh) => {
        const bucket = budgetBucket(mesh);
        const known = await readBudget(bucket, name);
        await setBudget(bucket, name, defined({ usd, tokens }));
        show((await readBudget(bucket, name))!, options);
        if (known === undefined)
          note(
            `Budget ${name} is new: no call has been charged to it. Check its name, and that openModels({ budgets }) names its kind.`,
          );
      });
    });
}

function releaseCommand(): Command {
  return meshCommand("release", "give back what dead processes had set aside")
    .argument("<budget>", NAMES, budgetArgument)
    .addHelpText(
      "after",
      "\nThis also gives back what counts as spent only because they may have spent it: look at the provider's bill first. Running processes continue, but their calls under way do not count against the limit.",
    )
    .meshAction(async (mesh, name: string, options: MeshOptions) => {
      const bucket = budgetBucket(mesh);
      await releaseBudget(bucket, name);
      const report = await readBudget(bucket, name);
      if (report === undefined) throw new MeshError("INVALID_INPUT", `There is no budget ${name}.`);
      show(report, options);
    });
}

function show(report: BudgetReport, { json }: MeshOptions): void {
  if (json) printJson(asJson(report));
  else printReports([report]);
}

/** Prints budgets as a table. The PERIOD column appears only if a budget has a period. */
function printReports(reports: readonly BudgetReport[]): void {
  const dated = reports.some(({ period }) => period !== undefined);
  const rows = reports.map((report) => {
    const { period } = report;
    return dated
      ? [...cells(report), period ? `${period.label} ${period.timeZone}` : ""]
      : cells(report);
  });
  printTable(dated ? [...HEADER, "PERIOD"] : HEADER, rows, { spare: ["PROCESSES", "SET ASIDE"] });
}

function asJson({ name, limit, spent, held, processes, period }: BudgetReport): object {
  return {
    budget: name,
    limit: plain(limit),
    spent: plain(spent),
    held: plain(held),
    processes,
    ...(period && { period }),
  };
}

/** Converts an amount for JSON, which has no infinity: an unlimited field is left out. */
function plain({ nanoUsd, tokens }: Amount): object {
  return {
    ...(nanoUsd === Infinity ? {} : { usd: nanoUsd / 1e9 }),
    ...(tokens === Infinity ? {} : { tokens }),
  };
}

function cells({ name, limit, spent, held, processes }: BudgetReport): string[] {
  const shares = [spent.nanoUsd / limit.nanoUsd, spent.tokens / limit.tokens];
  const used = Math.max(...shares.filter((share) => !Number.isNaN(share)));
  const percent = `${(used * 100).toFixed(1)} %`;
  return [
    paint("bold", name),
    text(spent, limit),
    text(held, limit),
    text(limit, limit),
    used >= 0.8 ? paint("red", percent) : percent,
    String(processes),
  ];
}

/** Formats an amount in the units that the budget limits: dollars, tokens or both. */
function text({ nanoUsd, tokens }: Amount, limit: Amount): string {
  const parts = [
    ...(limit.nanoUsd === Infinity ? [] : [`$${(nanoUsd / 1e9).toFixed(6)}`]),
    ...(limit.tokens === Infinity ? [] : [`${tokens.toLocaleString("en-US")} tokens`]),
  ];
  return parts.join(", ");
}

function budgetArgument(value: string): string {
  if (/^(day:|month:)?(mesh|(agent|tenant|run|caller|request):.+)$/.test(value)) return value;
  throw new InvalidArgumentError(`A budget is ${NAMES}.`);
}
