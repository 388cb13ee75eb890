import type { JournalInfo } from "@plexus/mesh";
import type { Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { ago, paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

const HEADER = ["JOURNAL", "RECORDS", "KEYS", "SEQUENCES", "BYTES", "NEWEST"];

/** `plexus journal ls` */
export function journalListCommand(): Command {
  return meshCommand("ls", "list the journals")
    .addHelpText(
      "after",
      "\nA record is one append, of one event or several. With --json: one array.",
    )
    .inspectAction(async (mesh, options: MeshOptions) => {
      const journals = await mesh.journals.list();
      if (options.json) printJson(journals);
      else if (journals.length === 0) print(`No journals in mesh ${mesh.mesh}.`);
      else printTable(HEADER, journals.map(row), { spare: ["SEQUENCES", "BYTES"] });
    });
}

function row(info: JournalInfo): string[] {
  return [
    paint("bold", info.journal),
    String(info.records),
    String(info.keys),
    info.lastSequence === 0 ? "-" : `${info.firstSequence}-${info.lastSequence}`,
    String(info.bytes),
    ago(info.lastAt),
  ];
}
