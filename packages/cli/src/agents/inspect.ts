import type { InstanceReport, Mesh } from "@plexus/mesh";
import type { Command } from "commander";
import { failingLines } from "./failing.ts";
import { findInstances } from "./find-instance.ts";
import { haltLine, haltsOf } from "./halted.ts";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { elapsed, oneLine, paint, print, printJson } from "../terminal/output.ts";
import { schemaText } from "../terminal/schema-text.ts";
import { printTable } from "../terminal/table.ts";

const LOAD = ["RUNNING", "QUEUED"];
const TASKS = "TASKS DONE (MEAN)";
const SHARD_LOAD = ["RUNNING", "PARTITIONS", "KEYS"];

/** `plexus agents inspect` */
export function inspectCommand(): Command {
  return meshCommand("inspect", "show an agent's contract, load and requests")
    .argument("<instance-or-agent>", "an agent, or an instance (the start of its id is enough)")
    .inspectAction(async (mesh, name: string, options: MeshOptions) => {
      const reports = await inspect(mesh, name, options);
      const halted = haltsOf(mesh, reports[0]!);
      if (options.json) printJson({ ...toDocument(reports), ...halted });
      else {
        show(reports);
        for (const halt of halted.halts ?? []) print(haltLine(halt));
      }
    });
}

async function inspect(mesh: Mesh, name: string, options: MeshOptions): Promise<InstanceReport[]> {
  const { timeout } = options;
  const found = findInstances(mesh, name).toSorted((a, b) => (a.instance < b.instance ? -1 : 1));
  return Promise.all(
    found.map(({ instance }) =>
      mesh.agents.inspect(instance, timeout === undefined ? {} : { timeout }),
    ),
  );
}

function toDocument(reports: readonly InstanceReport[]): object {
  return {
    ...reports[0]!.description,
    instances: reports.map((report) => ({ ...report, description: undefined })), // the description is the same for all instances
  };
}

function show(reports: readonly InstanceReport[]): void {
  const { description } = reports[0]!;
  print(
    `${paint("bold", description.name)} ${oneLine(description.version)}  ${oneLine(description.description)}`.trimEnd(),
  );
  for (const [name, capability] of Object.entries(description.capabilities)) {
    const { streaming, idempotent, durable, readOnly } = capability;
    const marks = [
      streaming && "streams",
      idempotent && "idempotent",
      durable && "durable",
      readOnly && "only reads",
    ]
      .filter(Boolean)
      .join(", ");
    print("");
    print(
      `  ${paint("cyan", name)}${marks === "" ? "" : ` (${marks})`}  ${oneLine(capability.description)}`.trimEnd(),
    );
    print(`    input   ${schemaText(capability.input)}`);
    print(`    output  ${schemaText(capability.output)}`);
  }
  print("");
  const load = reports[0]!.shards === undefined ? LOAD : SHARD_LOAD;
  const tasks = reports.some(({ taskResults }) => taskResults !== undefined) ? [TASKS] : [];
  const header = [
    "INSTANCE",
    "HOST",
    "PID",
    "UPTIME",
    "STATE",
    ...load,
    "ANSWERED (MEAN)",
    ...tasks,
  ];
  printTable(header, reports.map(instanceRow), {
    spare: ["HOST", "PID", "UPTIME"],
    wrap: ["ANSWERED (MEAN)", TASKS],
  });
  for (const line of reports.flatMap(failingLines)) print(line);
}

function instanceRow(report: InstanceReport): string[] {
  return [
    report.instance,
    report.host,
    String(report.pid),
    elapsed(report.startedAt),
    stateOf(report),
    ...loadCells(report),
    doneText(report.requests),
    doneText(report.taskResults ?? {}),
  ];
}

/** Formats each capability's number of successes, and its mean duration including failures. */
function doneText(done: InstanceReport["requests"]): string {
  return Object.entries(done)
    .map(([name, { ok, meanMs }]) => `${name} ${ok}${ok === 0 ? "" : ` (${meanMs.toFixed(1)} ms)`}`)
    .join(", ");
}

function stateOf({ draining, failing }: InstanceReport): string {
  if (draining) return paint("yellow", "draining");
  return failing === undefined ? "ready" : paint("red", "failing");
}

/** The load columns of an instance: slots and queue for an agent, partitions and keys for an entity. */
function loadCells({ shards, running, concurrency, queued }: InstanceReport): string[] {
  return shards === undefined
    ? [`${running} of ${concurrency}`, String(queued)]
    : [String(running), String(shards.partitions), String(shards.keys)];
}
