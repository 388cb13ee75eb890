import { setTimeout as sleep } from "node:timers/promises";
import { toTimerMs, type Duration } from "@plexus/core";
import { checkRetention, type Mesh, type PruneReport, type Retention } from "@plexus/mesh";
import { InvalidArgumentError, type Command } from "commander";
import { inspectMesh, meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { findMeshFile, readMeshFile } from "../dev/mesh-file.ts";
import { formatBytes } from "../terminal/bytes.ts";
import { EXIT, UsageError } from "../terminal/exit-codes.ts";
import { note, oneLine, print } from "../terminal/output.ts";
import { canAsk, confirmAction } from "../terminal/question.ts";
import { printTable } from "../terminal/table.ts";

interface Options extends MeshOptions, Retention {
  readonly every?: Duration;
  readonly once?: true;
  readonly dryRun?: true;
  readonly yes?: true;
}

const BY_NAME = "; name=age for one, may be repeated";

/** `plexus prune` */
export function pruneCommand(): Command {
  return meshCommand("prune", "delete what has ended longer ago than the retention says, for good")
    .argument(
      "[mesh-file]",
      "has the retention, if no flag gives an age (default: mesh.ts of this project)",
    )
    .option("--threads <age>", `threads of graphs whose run has ended${BY_NAME}`, agesArgument)
    .option("--conversations <age>", `conversations at rest${BY_NAME}`, agesArgument)
    .option("--budgets <age>", "budgets of single runs, requests, turns and conversations")
    .option("--locks <age>", "names of free locks and leases")
    .option("--topics <age>", `events that no subscriber needs any more${BY_NAME}`, agesArgument)
    .option("--journals <name=age>", "events of a journal; may be repeated", journalArgument)
    .option("--contents <age>", "contents of workspaces' files that were replaced or deleted")
    .option("--audit <age>", "entries of the audit trail")
    .option("--results <age>", "results and effects of tasks; it holds from now on")
    .option("--dead-letters <age>", "dead letters; it holds from now on")
    .option("--once", "the age of --results holds only for this prune")
    .option("--every <duration>", "keep running, and prune again after this time", everyArgument)
    .option("--dry-run", "show what would be deleted, and change nothing")
    .option("--yes", "do not ask")
    .addHelpText(
      "after",
      '\nAn age has its unit: 30d, 12h. What has no age is kept. Repeat it if it was interrupted. Exits with 1 if a place could not be pruned. With --json: {"dryRun", "places"}, one line for each pass.',
    )
    .action(async (file: string | undefined, options: Options) => {
      const { policy, mesh: name } = await policyOf(file, options);
      const { every, once, dryRun = false, yes, json } = options;
      await inspectMesh({ ...(name && { mesh: name }), ...options }, async (mesh, signal) => {
        if (!dryRun && !yes && !(await isConfirmed(mesh, policy, options, signal))) return;
        if (every === undefined) {
          const report = await mesh.prune(policy, { dryRun, once, signal });
          if (report.places.some(({ problem }) => problem)) process.exitCode = EXIT.failed;
          return show(report, json);
        }
        while (!signal.aborted) {
          await mesh.prune(policy, { dryRun, once, signal }).then(
            (report) => show(report, json),
            (error: unknown) => {
              if (mesh.closed || (error as { code?: string }).code === "UNAUTHORIZED") throw error;
              if (!signal.aborted) note(`plexus: not pruned: ${oneLine((error as Error).message)}`);
            },
          );
          await sleep(toTimerMs(every), undefined, { signal }).catch(() => undefined);
        }
      });
    });
}

async function policyOf(
  file: string | undefined,
  options: Options,
): Promise<{ policy: Retention; mesh?: string | undefined }> {
  const {
    threads,
    conversations,
    budgets,
    locks,
    topics,
    journals,
    contents,
    audit,
    results,
    deadLetters,
  } = options;
  const policy = {
    threads,
    conversations,
    budgets,
    locks,
    topics,
    journals,
    contents,
    audit,
    results,
    deadLetters,
  };
  if (Object.values(policy).some((age) => age !== undefined)) {
    if (file !== undefined) throw new UsageError("Give a mesh file or ages, not both.");
    checkRetention(policy);
    return { policy };
  }
  const found = file ?? findMeshFile();
  const { retention, mesh } = found === undefined ? {} : await readMeshFile(found, new Map());
  if (retention) return { policy: retention, mesh };
  throw new UsageError(
    'Nothing has an age. Give one, such as --threads 30d or --topics 1d, or write retention: { threads: "30d" } in the mesh file.',
  );
}

async function isConfirmed(
  mesh: Mesh,
  policy: Retention,
  options: Options,
  signal: AbortSignal,
): Promise<boolean> {
  if (!canAsk(options)) {
    throw new UsageError(
      "This deletes for good. Preview it with --dry-run, or confirm with --yes.",
    );
  }
  table(await mesh.prune(policy, { dryRun: true, once: options.once, signal }));
  return confirmAction(`Prune mesh ${mesh.mesh}?`, signal);
}

function show(report: PruneReport, json: boolean | undefined): void {
  if (json) return print(JSON.stringify(report));
  table(report);
  if (report.dryRun) print("Dry run: nothing was changed.");
}

function table({ dryRun, places }: PruneReport): void {
  if (places.length === 0) return print("The mesh stores nothing that has an age.");
  printTable(
    ["KIND", "NAME", dryRun ? "TO DELETE" : "DELETED", "ABOUT"],
    places.map(({ kind, name, deleted, bytes }) => [
      kind,
      name,
      String(deleted),
      formatBytes(bytes),
    ]),
  );
  for (const { kind, name, deleted, problem } of places) {
    if (problem)
      print(`${deleted > 0 ? "Partly" : "Not"} pruned, ${kind} of ${name}: ${oneLine(problem)}`);
  }
}

function agesArgument(text: string, ages: Record<string, string> = {}): Record<string, string> {
  const at = text.indexOf("=");
  return { ...ages, [at < 0 ? "*" : text.slice(0, at)]: text.slice(at + 1) };
}

function journalArgument(text: string, ages?: Record<string, string>): Record<string, string> {
  if (text.includes("=")) return agesArgument(text, ages);
  throw new InvalidArgumentError("Name the journal: orders=90d.");
}

function everyArgument(text: string): Duration {
  if (/^[1-9]\d*[smhd]$/.test(text)) return text as Duration;
  throw new InvalidArgumentError('Give a time with its unit, such as "1h".');
}
