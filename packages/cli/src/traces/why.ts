import { forTenant } from "@plexus/core";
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
import { COLORS, showRequest } from "./request-tree.ts";

/** The sections of an explanation whose data is printed by default. In the other sections, each sentence already states its value. */
const WITH_VALUES = new Set(["causes", "inputs", "steps"]);

/** `plexus why` */
export function whyCommand(): Command {
  return meshCommand("why", "explain an event, task or run: causes, consequences, answers, cost")
    .argument("<id>", "a task's id or key, an event's or a webhook's id, or a run's thread")
    .option(
      "--graph <name>",
      "explain the run of this graph, if the id has several meanings",
      nameArgument,
    )
    .option("--tenant <name>", "find this tenant's task too, if several tenants use the key")
    .addHelpText(
      "after",
      "\nIt needs no trace, and says what was not recorded. Values are shortened without --wide or --json.",
    )
    .inspectAction(
      async (
        mesh,
        id: string,
        options: MeshOptions & { graph?: string; tenant?: string },
        signal: AbortSignal,
      ) => {
        const explanation = await forTenant(options.tenant, () =>
          explain(mesh, id, { graph: options.graph, signal }),
        );
        return options.json ? printJson(explanation) : show(explanation);
      },
    );
}

function show({ id, subject, state, parts, missing, trace, request }: Explanation): void {
  print(`${paint("bold", oneLine(id))}  ${oneLine(subject)}: ${state}`);
  if (request && (request.steps.length > 1 || request.modelCalls > 0 || parts.length === 0))
    showRequest(request);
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
