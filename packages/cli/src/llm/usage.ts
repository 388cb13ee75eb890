import { readUsage, usageBucket, type UsageRow } from "@plexus/llm";
import { InvalidArgumentError, type Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { dollars } from "../terminal/dollars.ts";
import { paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

const HEADER = ["AGENT", "MODEL", "CALLS", "FAILED", "TOKENS IN", "TOKENS OUT", "COST"];
/** Extra table columns, shown only if a provider's prompt cache has been used. */
const CACHE_HEADER = ["CACHED", "SAVED"];

/** `plexus llm usage` */
export function llmUsageCommand(): Command {
  return meshCommand("usage", "show what agents have used of which models")
    .option("--day <date>", "only of this day, such as 2026-11-26 (UTC)", dayArgument)
    .addHelpText("after", "\nProcesses write their sums every two seconds. With --json: one array.")
    .inspectAction(async (mesh, options: MeshOptions & { day?: string }) => {
      const rows = await readUsage(usageBucket(mesh), options.day);
      if (options.json) printJson(rows.map(inDollars));
      else if (rows.length === 0) print(`No calls of models in mesh ${mesh.mesh}.`);
      else {
        const cached = rows.some(({ cachedTokens }) => cachedTokens !== undefined);
        const lines = rows.map((row) => cells(row).concat(cached ? cacheCells(row) : []));
        printTable([...HEADER, ...(cached ? CACHE_HEADER : [])], lines, { wrap: ["MODEL"] });
      }
    });
}

function cells({
  agent,
  model,
  calls,
  failed,
  inputTokens,
  outputTokens,
  nanoUsd,
  unpriced,
}: UsageRow): string[] {
  const counts = [calls, failed, inputTokens, outputTokens].map((count) =>
    count.toLocaleString("en-US"),
  );
  return [paint("bold", agent), model, ...counts, dollars(nanoUsd / 1e9, unpriced)];
}

function cacheCells({ cachedTokens = 0, cacheSavedNanoUsd = 0, unpriced }: UsageRow): string[] {
  return [cachedTokens.toLocaleString("en-US"), dollars(cacheSavedNanoUsd / 1e9, unpriced)];
}

function inDollars({ nanoUsd, cacheSavedNanoUsd: saved, ...row }: UsageRow): object {
  return {
    ...row,
    costUsd: nanoUsd / 1e9,
    ...(saved !== undefined && { cacheSavedUsd: saved / 1e9 }),
  };
}

export function dayArgument(text: string): string {
  if (/^\d{4}-\d{2}-\d{2}$/.test(text)) return text;
  throw new InvalidArgumentError("Write it like 2026-11-26.");
}
