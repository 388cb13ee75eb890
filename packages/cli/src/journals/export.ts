import type { Command } from "commander";
import { printLines, saveLines } from "../terminal/lines.ts";
import { progressNote } from "./progress.ts";
import { meshCommand, nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { note } from "../terminal/output.ts";

interface ExportOptions extends MeshOptions {
  readonly out?: string;
  readonly decrypt?: true;
}

/** `plexus journal export` */
export function journalExportCommand(): Command {
  return meshCommand("export", "write all events of a journal as NDJSON")
    .argument("<journal>", "its name", nameArgument)
    .option(
      "-o, --out <file>",
      "the file to write, which appears once it is complete (default: standard output)",
    )
    .option("--decrypt", "of a forgettable journal: write the events in the clear")
    .addHelpText(
      "after",
      "\nOne line per event, as it was recorded; the last line has first and last sequence, counts and a hash chain. Progress goes to stderr.",
    )
    .inspectAction(async (mesh, journal: string, options: ExportOptions, signal: AbortSignal) => {
      const onProgress = progressNote("export", options.json);
      const lines = warned(
        mesh.journals.export(journal, { signal, onProgress, decrypt: options.decrypt }),
      );
      if (options.out === undefined) return printLines(lines);
      await saveLines(lines, options.out);
      if (!options.json) note(`Journal ${journal} is in ${options.out}.`);
    });
}

/** Passes the lines through, and warns if they hold encrypted events, whose keys the export lacks. */
async function* warned(lines: AsyncIterable<string>): AsyncGenerator<string, void, undefined> {
  let encrypted = false;
  for await (const line of lines) {
    encrypted ||= line.includes('"type":"=encrypted"');
    yield line;
  }
  if (encrypted)
    note(
      "Events are encrypted, and their keys are not in the export. For another mesh, add --decrypt.",
    );
}
