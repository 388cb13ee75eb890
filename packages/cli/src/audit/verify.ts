import { readAuditCheckpoint, type AuditCheckpoint, type AuditReport } from "@plexus/core";
import { verifyAuditExport } from "@plexus/mesh";
import { Option, type Command } from "commander";
import { inspectMesh, meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { assertFile, linesOf, readTextFile } from "../arguments/read-text.ts";
import { EXIT, UsageError } from "../terminal/exit-codes.ts";
import { saveLines } from "../terminal/lines.ts";
import { note, oneLine, paint, print, printJson } from "../terminal/output.ts";

interface VerifyOptions extends MeshOptions {
  readonly file?: string;
  readonly checkpoint?: string;
  readonly save?: string;
  readonly accept?: boolean;
}

const SHOWN = 10; // the number of problems that are printed

/** `plexus audit verify` */
export function auditVerifyCommand(): Command {
  return meshCommand("verify", "check that no entry was edited, removed, reordered or forged")
    .option("-f, --file <file>", "check this export instead; needs no broker")
    .option("--checkpoint <file>", "the trail must still have all that it had at this checkpoint")
    .addOption(new Option("--save <file>", "if it is intact, write a checkpoint").conflicts("file"))
    .option("--accept", "with --save: the checkpoint accepts the problems that were found")
    .addHelpText(
      "after",
      "\nSignatures are checked against the authority of your --creds or --identity. Exit code 0: intact; 1: not intact; others: not checked. With --json: one object.",
    )
    .action(async (options: VerifyOptions) => {
      const { file, save, accept = false } = options;
      if (accept && save === undefined) throw new UsageError("--accept needs --save <file>.");
      const checkpoint = await checkpointIn(options.checkpoint);
      if (file !== undefined) {
        await assertFile(file);
        return show(await verifyAuditExport(linesOf(file), { checkpoint }), options);
      }
      await inspectMesh(options, async (mesh, signal) => {
        const report = await mesh.audit.verify({ checkpoint, signal });
        show(report, options);
        if (save === undefined || !(report.intact || accept)) return;
        await saveLines(
          [JSON.stringify(mesh.audit.checkpoint(report, { accept }))],
          save,
          "--save",
        );
        if (!options.json) note(`Keep ${save} where the broker's operators cannot write.`);
      });
    });
}

async function checkpointIn(path: string | undefined): Promise<AuditCheckpoint | undefined> {
  if (path === undefined) return undefined;
  const text = await readTextFile(path);
  try {
    return readAuditCheckpoint(JSON.parse(text));
  } catch (cause) {
    throw new UsageError(`${path} is not a checkpoint. Make one with --save <file>.`, { cause });
  }
}

function show(report: AuditReport, options: VerifyOptions): void {
  const { intact, entries, chains, problems, problemCount } = report;
  if (report.signatures === "unchecked") {
    throw new UsageError(
      "This trail is signed. Name the authority that you trust with --creds or --identity.",
    );
  }
  if (!intact) process.exitCode = EXIT.failed;
  if (options.json) return printJson(report);
  const verdict = intact ? paint("green", "intact") : paint("red", "NOT intact");
  print(`The audit trail is ${verdict}. Sound entries: ${entries}. Chains: ${chains}.`);
  for (const { kind, message } of problems.slice(0, SHOWN)) print(`  ${kind}: ${oneLine(message)}`);
  if (problemCount > SHOWN) print(`  and ${problemCount - SHOWN} more`);
  for (const remark of remarks(report, options)) print(remark);
}

function* remarks(report: AuditReport, { checkpoint }: VerifyOptions): Generator<string> {
  const { signatures, exportedBy, checkpointBy, accepted, lost, unlinked } = report;
  if (signatures === "none") yield "It is unsigned: it does not prove who wrote it.";
  if (report.pruned) {
    const { sequence, at, by, problems } = report.pruned;
    const had = problems > 0 ? ` They had ${problems} problems.` : "";
    yield `Records 1 to ${sequence} were pruned${by ? ` by ${by}` : ""}, last at ${new Date(at).toISOString()}.${had}`;
  }
  if (exportedBy) yield `The export is signed by ${exportedBy}.`;
  if (checkpointBy) yield `The checkpoint is signed by ${checkpointBy}.`;
  if (accepted > 0) yield `Earlier problems that the checkpoint accepts: ${accepted}.`;
  if (lost > 0) yield `Entries that processes could not store: ${lost}. See the action audit.lost.`;
  if (unlinked > 0)
    yield `Batches that are too far from the previous one to be checked against it: ${unlinked}.`;
  if (!checkpoint) yield "Without --checkpoint, a cut end or a removed chain can go unnoticed.";
}
