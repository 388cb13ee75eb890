import type { Command } from "commander";
import { progressNote } from "./progress.ts";
import { meshCommand, nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { print, printJson } from "../terminal/output.ts";
import { assertFile, linesOf } from "../arguments/read-text.ts";

/** `plexus journal import` */
export function journalImportCommand(): Command {
  return meshCommand("import", "put what `plexus journal export` has written into a journal")
    .argument(
      "<journal>",
      "one that is empty, or into which this archive was imported before",
      nameArgument,
    )
    .argument("<file>")
    .addHelpText(
      "after",
      "\nThe file is checked first. If you repeat the command, it continues where it stopped. With --json: one object. Progress goes to stderr.",
    )
    .meshAction(
      async (mesh, journal: string, file: string, options: MeshOptions, signal: AbortSignal) => {
        await assertFile(file);
        const onProgress = progressNote("import", options.json);
        const result = await mesh.journals.import(journal, () => linesOf(file), {
          signal,
          onProgress,
        });
        if (options.json) printJson({ journal, ...result });
        else print(`Journal ${journal}: ${result.imported} of ${result.events} events were new.`);
      },
    );
}
