import type { Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { printLines, saveLines } from "../terminal/lines.ts";
import { note } from "../terminal/output.ts";

/** `plexus audit export` */
export function auditExportCommand(): Command {
  return meshCommand("export", "write the whole trail, with its signatures, as NDJSON")
    .option(
      "-o, --out <file>",
      "the file to write, which appears once it is complete (default: standard output)",
    )
    .addHelpText("after", "\nplexus audit verify --file checks it without a broker.")
    .inspectAction(
      async (mesh, options: MeshOptions & { readonly out?: string }, signal: AbortSignal) => {
        const lines = mesh.audit.export({ signal });
        if (options.out === undefined) return printLines(lines);
        await saveLines(lines, options.out);
        if (!options.json) note(`The audit trail of mesh ${mesh.mesh} is in ${options.out}.`);
      },
    );
}
