import { MeshError, quote } from "@plexus/core";
import { readModelCalls, type ModelCall, type ModelCallFilter } from "@plexus/llm";
import type { Command } from "commander";
import { countArgument, meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { dollars } from "../terminal/dollars.ts";
import {
  ago,
  escapeControls,
  oneLine,
  paint,
  print,
  printJson,
  toLine,
} from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

const HEADER = ["CALL", "WHEN", "AGENT", "MODEL", "OUTCOME", "TIME", "IN", "OUT", "COST", "CACHE"];
const HOW = "Start the agents with PLEXUS_LLM_CALLS=figures, or =content for prompts and answers.";

/** `plexus llm calls` */
export function llmCallsCommand(): Command {
  return meshCommand("calls", "list the logged calls of models, or show one with prompt and answer")
    .argument("[call]", "its id")
    .option("--agent <name>", "only those of this agent")
    .option("--model <id>", "only those for which this model was asked")
    .option("--thread <thread>", "only those of this thread of a workflow")
    .option("--failed", "only those that have failed")
    .option("-n, --limit <n>", "the newest, so many (default: 100)", countArgument)
    .addHelpText("after", `\n${HOW} With --json: one array, or the call.`)
    .inspectAction(async (mesh, id: string | undefined, options: MeshOptions & ModelCallFilter) => {
      const calls = await readModelCalls(mesh, {
        ...options,
        id,
        content: Boolean(id ?? options.json),
      });
      if (id && calls.length === 0)
        throw new MeshError(
          "INVALID_INPUT",
          `The log has no call ${quote(id)}, or keeps it no longer.`,
        );
      if (options.json) return printJson(id ? calls[0] : calls);
      if (calls.length === 0) {
        const [any] = await readModelCalls(mesh, { limit: 1, content: false });
        return print(
          any
            ? `Mesh ${mesh.mesh} has logged calls, but none matches these options.`
            : `No calls are logged in mesh ${mesh.mesh}. ${HOW}`,
        );
      }
      printTable(HEADER, calls.toReversed().map(cells), {
        spare: ["CACHE", "TIME", "IN", "OUT"],
      });
      if (id) printContent(calls[0]!);
    });
}

function cells({
  id,
  at,
  agent,
  model = "-",
  outcome,
  ms,
  usage,
  costUsd,
  unpriced,
  cache,
}: ModelCall): string[] {
  const figures = [
    `${ms} ms`,
    String(usage.inputTokens),
    String(usage.outputTokens),
    dollars(costUsd, unpriced),
  ];
  return [
    paint("bold", id),
    ago(at),
    oneLine(agent),
    oneLine(model),
    paint(outcome === "ok" ? "green" : "red", outcome),
    ...figures,
    cache ?? "-",
  ];
}

function printContent({ prompt, answer, toolCalls, error, usage }: ModelCall): void {
  const { cachedTokens, cacheWriteTokens = 0, cacheSavedUsd } = usage;
  if (cachedTokens + cacheWriteTokens > 0) {
    print(
      `\nPrompt cache: ${cachedTokens} tokens read, ${cacheWriteTokens} written. Saved: ${dollars(cacheSavedUsd)}.`,
    );
  }
  if (prompt === undefined)
    return print("\nIts prompt and answer are not kept: see PLEXUS_LLM_CALLS=content.");
  for (const one of prompt) {
    if (one.role === "tool") printTurn(one.role, "", one.results);
    else printTurn(one.role, one.text, "toolCalls" in one ? one.toolCalls : []);
  }
  printTurn(error ? "error" : "answer", error ?? answer ?? "", toolCalls);
}

function printTurn(title: string, text: string, data: readonly unknown[] = []): void {
  print(
    `\n${paint("bold", title)}\n${escapeControls([text, ...data.map(toLine)].join("\n").trim())}`,
  );
}
