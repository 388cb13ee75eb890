import { MeshError } from "@plexus/core";
import type { InstanceInfo, Mesh } from "@plexus/mesh";
import type { Command } from "commander";
import { canaryLine } from "./canary.ts";
import { failingLines } from "./failing.ts";
import { haltLine, pauseLine, haltsOf } from "./halted.ts";
import { fired } from "../terminal/interrupt.ts";
import { meshCommand, nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { elapsed, note, oneLine, paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";
import { printInstances } from "../terminal/graph-hosts.ts";

interface ListOptions extends MeshOptions {
  readonly all?: boolean;
  readonly watch?: true;
}

const HEADER = [
  "AGENT",
  "INSTANCE",
  "VERSION",
  "HOST",
  "PID",
  "UPTIME",
  "WEIGHT",
  "CAPABILITIES",
  "HTTP",
];

const ZONE_AT = HEADER.indexOf("HOST");

/** `plexus agents ls` */
export function listCommand(): Command {
  return meshCommand("ls", "list the live instances")
    .argument("[agent]", "only those of this agent", nameArgument)
    .option("--all", "also a row for each instance that hosts a graph")
    .option("-w, --watch", "then show instances that join, change and leave, until Ctrl-C")
    .addHelpText("after", "\nWith --json: one array; with --watch: one line per change.")
    .inspectAction((mesh, agent: string | undefined, options: ListOptions, signal: AbortSignal) =>
      list(mesh, agent, { all: agent !== undefined, ...options }, signal),
    );
}

async function list(
  mesh: Mesh,
  agent: string | undefined,
  options: ListOptions,
  signal: AbortSignal,
): Promise<void> {
  const found = mesh
    .agents(agent)
    .toSorted((a, b) => (`${a.agent} ${a.instance}` < `${b.agent} ${b.instance}` ? -1 : 1));
  if (options.watch) {
    const stop = mesh.agents.watch(({ type, instance }) => {
      if (agent === undefined || instance.agent === agent) showChange(type, instance, options);
    });
    if (options.json) for (const instance of found) printJson({ type: "present", instance });
    else showAll(mesh, found, options);
    await fired(signal);
    stop();
    return;
  }
  if (agent !== undefined && found.length === 0) {
    throw new MeshError("NO_AGENT", `No instance of agent ${agent} is in mesh ${mesh.mesh}.`);
  }
  if (options.json) printJson(found.map((one) => ({ ...one, ...haltsOf(mesh, one) })));
  else showAll(mesh, found, options);
}

function showAll(mesh: Mesh, instances: readonly InstanceInfo[], options: ListOptions): void {
  if (instances.length === 0) {
    // A user who has named no mesh may not know that there are others.
    const others = options.mesh === undefined ? " --mesh or PLEXUS_MESH names another one." : "";
    print(`No agents in mesh ${mesh.mesh}.${others}`);
    return;
  }
  printInstances(instances, options.all, (listed) => {
    const zoned = listed.some(({ place }) => place?.zone !== undefined);
    const header = zoned ? HEADER.toSpliced(ZONE_AT, 0, "ZONE") : HEADER;
    const rows = listed.map((one) => row(one, zoned));
    printTable(header, rows, {
      spare: ["HTTP", "WEIGHT", "HOST", "VERSION", "PID", "ZONE"],
      cut: ["CAPABILITIES"],
    });
  });
  for (const line of instances.flatMap(failingLines)) note(line);
  for (const canary of mesh.canaries.list()) note(canaryLine(canary));
  for (const halt of mesh.halts()) note(haltLine(halt));
  for (const pause of mesh.queues.pauses()) note(pauseLine(pause));
}

function showChange(
  type: "joined" | "changed" | "left",
  instance: InstanceInfo,
  { json }: ListOptions,
): void {
  if (json) {
    printJson({ type, instance });
    return;
  }
  const color = ({ joined: "green", changed: "yellow", left: "red" } as const)[type];
  const time = paint("dim", new Date().toISOString().slice(11, 19));
  print(
    `${time} ${paint(color, type.padEnd(7))} ${instance.agent} ${instance.instance} (${instance.host}, pid ${instance.pid})`,
  );
}

function row(info: InstanceInfo, zoned: boolean): string[] {
  return [
    paint("bold", info.agent),
    info.instance,
    info.version,
    ...(zoned ? [oneLine(info.place?.zone ?? "-")] : []),
    oneLine(info.place?.host ?? info.host),
    String(info.pid),
    elapsed(info.startedAt),
    String(info.weight),
    info.capabilities.join(","),
    info.http ?? "-",
  ];
}
