import { defined } from "@plexus/core";
import type { DeadLetter } from "@plexus/mesh";
import type { Command } from "commander";
import {
  countArgument,
  meshCommand,
  nameArgument,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { ago, oneLine, paint, print, printJson } from "../terminal/output.ts";
import { withKeys } from "../terminal/key-column.ts";
import { printTable } from "../terminal/table.ts";
import { shortIds } from "../arguments/short-id.ts";
import { notePartial } from "../terminal/partial-list.ts";

interface DlqListOptions extends MeshOptions {
  readonly agent?: string;
  readonly capability?: string;
  readonly limit?: number;
}

const HEADER = ["TASK", "AGENT", "CAPABILITY", "ATTEMPTS", "WHEN", "REASON", "MESSAGE"];

/** `plexus dlq ls` */
export function dlqListCommand(): Command {
  return meshCommand("ls", "list the dead letters, the newest last")
    .option("--agent <name>", "only those of this agent", nameArgument)
    .option("--capability <name>", "only those of this capability", nameArgument)
    .option("-n, --limit <n>", "show only this many, the newest (default: 100)", countArgument)
    .addHelpText("after", "\nWith --json: one array.")
    .inspectAction(async (mesh, options: DlqListOptions, signal: AbortSignal) => {
      const { agent, capability, limit } = options;
      const letters = await mesh.tasks.deadLetters.list({
        signal,
        onPartial: notePartial,
        ...defined({ agent, capability, limit }),
      });
      if (options.json) printJson(letters);
      else if (letters.length === 0) print(`No dead letters in mesh ${mesh.mesh}.`);
      else
        printTable(...withKeys(HEADER, rows(letters), letters), {
          spare: ["ATTEMPTS"],
          cut: ["KEY", "MESSAGE"],
        });
    });
}

function rows(letters: readonly DeadLetter[]): string[][] {
  const short = shortIds(letters.map(({ id }) => id));
  return letters.map((letter) => [
    paint("bold", short(letter.id)),
    letter.agent,
    letter.capability,
    String(letter.attempts),
    ago(letter.at),
    paint("red", letter.reason),
    oneLine(letter.about === undefined ? letter.message : `${letter.about}: ${letter.message}`),
  ]);
}
