import { setTimeout as sleep } from "node:timers/promises";
import { MeshError } from "@plexus/core";
import type { Balance, InstanceLoad, LaneLoad, Mesh } from "@plexus/mesh";
import type { Command } from "commander";
import { meshCommand, nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";
import { printInstances } from "../terminal/graph-hosts.ts";
import { EXIT } from "../terminal/exit-codes.ts";

interface LoadOptions extends MeshOptions {
  readonly all?: boolean;
  readonly watch?: true;
}

const PERIOD_MS = 1_000;
const INSTANCES = ["AGENT", "INSTANCE", "WEIGHT", "CALLS", "QUEUED", "TASKS", "PLACED", ""];
const LANES = ["AGENT", "CAPABILITY", "PRIORITY", "TENANT", "WAITING", "WORKING"];

/** `plexus load` */
export function loadCommand(): Command {
  return meshCommand("load", "show how calls and tasks are spread over the instances")
    .argument("[agent]", "only this agent", nameArgument)
    .option("--all", "also a row for each instance that hosts a graph")
    .option("-w, --watch", "again every second, until Ctrl-C")
    .addHelpText(
      "after",
      "\nCALLS and TASKS are running/slots; PLACED wait on the instance's own lane. With --json: one object; with --watch: one a line.",
    )
    .inspectAction((mesh, agent: string | undefined, options: LoadOptions, signal: AbortSignal) =>
      show(mesh, agent, { all: agent !== undefined, ...options }, signal),
    );
}

async function show(
  mesh: Mesh,
  agent: string | undefined,
  options: LoadOptions,
  signal: AbortSignal,
): Promise<void> {
  do {
    const balance = await mesh.agents.balance(agent);
    if (agent !== undefined && balance.instances.length === 0 && !options.watch) {
      throw new MeshError("NO_AGENT", `No instance of agent ${agent} is in mesh ${mesh.mesh}.`);
    }
    if (options.json) printJson(balance);
    else showTables(balance, options);
    if (balance.hidden) {
      const names = balance.hidden.join(", ");
      note(
        `plexus: the waiting tasks of ${names} are not shown. Add to the role: reads: [${names}] or operates: ["inspect"]`,
      );
      if (agent !== undefined && !options.watch) process.exitCode = EXIT.unavailable;
    }
    if (options.watch) await sleep(PERIOD_MS, undefined, { signal }).catch(() => undefined);
  } while (options.watch && !signal.aborted);
}

function showTables({ instances, lanes, hidden }: Balance, { watch, all }: LoadOptions): void {
  if (watch) print(paint("dim", new Date().toISOString().slice(11, 19)));
  if (instances.length === 0) print("No agents.");
  printInstances(instances, all, (listed) => {
    const rows = listed.map((one) => instanceRow(one, hidden));
    printTable(INSTANCES, rows, { spare: ["WEIGHT", "PLACED"] });
  });
  if (lanes.length === 0) return;
  print("");
  printTable(LANES, lanes.map(laneRow));
}

function instanceRow(load: InstanceLoad, hidden: Balance["hidden"]): string[] {
  const { agent, instance, weight, calls, tasks, placed, draining } = load;
  return [
    paint("bold", agent),
    instance,
    String(weight),
    `${calls.running}/${calls.slots}`,
    String(calls.queued),
    tasks === undefined ? "-" : `${tasks.running}/${tasks.slots}`,
    hidden?.includes(agent) ? "?" : String(placed),
    draining ? paint("yellow", "draining") : "",
  ];
}

function laneRow({ agent, capability, priority, tenant, waiting, working }: LaneLoad): string[] {
  const whose = tenant ?? paint("red", "a lost instance's");
  return [paint("bold", agent), capability, priority, whose, String(waiting), String(working)];
}
