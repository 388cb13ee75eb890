import type { Command } from "commander";
import { printLines, saveLines } from "../terminal/lines.ts";
import { progressNote } from "./progress.ts";
import {
  meshCommand,
  nameArgument,
  inspectMesh,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { note } from "../terminal/output.ts";

interface ExportOptions extends MeshOptions {
  readonly out?: string;
}

/** `plexus journal export` */
export function journalExportCommand(): Command {
  return meshCommand("export", "write all events of a journal as NDJSON")
    .argument("<journal>", "its name", nameArgument)
    .option("-o, --out <file>", "write there, at the end in one step; default: standard output")
    .addHelpText(
      "after",
      "\nOne line per event, as it was recorded; the last line has first and last sequence, counts and a hash chain. Progress goes to stderr.",
    )
    .action((journal: string, options: ExportOptions) =>
      inspectMesh(options, async (mesh, signal) => {
        const onProgress = progressNote("export", options.json);
        const lines = mesh.journals.export(journal, { signal, onProgress });
        if (options.out === undefined) return printLines(lines);
        await saveLines(lines, options.out);
        if (!options.json) note(`Journal ${journal} is in ${options.out}.`);
      }),
    );
}
