import { explain, type Explanation } from "@plexus/gateway/why";
import type { Command } from "commander";
import { meshCommand, nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { PLEXUS } from "../terminal/command-name.ts";
import {
  ago,
  oneLine,
  paint,
  print,
  printJson,
  shellWord,
  shorten,
  toLine,
} from "../terminal/output.ts";
import { isWide } from "../terminal/table.ts";

const COLORS = { good: "green", bad: "red", warn: "yellow" } as const;
/** The sections of an explanation whose data is printed by default. In the other sections, each sentence already states its value. */
const WITH_VALUES = new Set(["causes", "inputs", "steps"]);

/** `plexus why` */
export function whyCommand(): Command {
  return meshCommand("why", "explain a task or a run: inputs, models' answers, votes, who approved")
    .argument("<id>", "a task's id or key, or a run's thread")
    .option("--graph <name>", "whose thread, if several graphs have one of this name", nameArgument)
    .addHelpText(
      "after",
      "\nIt needs no trace, and says what was not recorded. Values are shortened without --wide or --json.",
    )
    .inspectAction(
      async (mesh, id: string, options: MeshOptions & { graph?: string }, signal: AbortSignal) => {
        const explanation = await explain(mesh, id, { graph: options.graph, signal });
        return options.json ? printJson(explanation) : show(explanation);
      },
    );
}

function show({ id, subject, state, parts, missing, trace }: Explanation): void {
  print(`${paint("bold", oneLine(id))}  ${oneLine(subject)}: ${state}`);
  for (const { part, title, facts } of parts) {
    print(`\n${paint("bold", title)}`);
    for (const { text, tone, at, value, why } of facts) {
      const when = at === undefined ? "" : paint("dim", ` (${ago(at)})`);
      print(`  ${tone ? paint(COLORS[tone], oneLine(text)) : oneLine(text)}${when}`);
      if (value !== undefined && (isWide() || WITH_VALUES.has(part))) {
        print(`    ${shorten(toLine(value), isWide() ? Infinity : part === "inputs" ? 400 : 96)}`);
      }
      if (why) print(paint("dim", `    ${PLEXUS} why ${shellWord(why)}`));
    }
  }
  if (missing.length > 0) print(`\n${paint("bold", "What is not on record")}`);
  for (const line of missing) print(`  ${oneLine(line)}`);
  if (trace) print(`\nIts timing: ${PLEXUS} trace ${shellWord(trace)}`);
}
