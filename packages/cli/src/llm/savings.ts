import { readSavings, usageBucket, type SavingsRow } from "@plexus/llm";
import type { Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { dollars } from "../terminal/dollars.ts";
import { oneLine, paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";
import { dayArgument } from "./usage.ts";

const HEADER = ["GROUP", "CALLS", "ESCALATED", "PAID", "STRONG ONLY", "SAVED"];
const HOW =
  "STRONG ONLY is the same tokens at the strong group's price. plexus llm compare asks both.";

/** `plexus llm savings` */
export function llmSavingsCommand(): Command {
  return meshCommand("savings", "show what the policy cheapFirst has saved")
    .option("--day <date>", "only of this day, such as 2026-11-26 (UTC)", dayArgument)
    .addHelpText("after", `\n${HOW} With --json: one array.`)
    .inspectAction(async (mesh, options: MeshOptions & { day?: string }) => {
      const rows = (await readSavings(usageBucket(mesh), options.day)).map(inDollars);
      if (options.json) return printJson(rows);
      if (rows.length === 0)
        return print(`No calls under the policy cheapFirst in mesh ${mesh.mesh}.`);
      printTable(HEADER, rows.map(cells));
      print(paint("dim", HOW));
    });
}

function inDollars({ nanoUsd, strongNanoUsd, ...row }: SavingsRow) {
  const usd = (nano: number) => (row.unpricedCalls === row.calls ? null : nano / 1e9);
  return {
    ...row,
    costUsd: usd(nanoUsd),
    strongOnlyUsd: usd(strongNanoUsd),
    savedUsd: usd(strongNanoUsd - nanoUsd),
  };
}

function cells(row: ReturnType<typeof inDollars>): string[] {
  const { group, calls, escalated, costUsd, strongOnlyUsd, savedUsd } = row;
  const money = (usd: number | null) => dollars(usd ?? undefined, row.unpricedCalls > 0);
  const share = strongOnlyUsd ? ` (${((100 * savedUsd!) / strongOnlyUsd).toFixed(1)} %)` : "";
  return [
    paint("bold", oneLine(group)),
    String(calls),
    String(escalated),
    money(costUsd),
    money(strongOnlyUsd),
    money(savedUsd) + share,
  ];
}
