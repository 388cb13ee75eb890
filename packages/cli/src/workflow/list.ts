import type { Mesh, ThreadSummary } from "@plexus/mesh";
import { graphContract, knownGraphs } from "@plexus/workflow";
import { Option, type Command } from "commander";
import {
  countArgument,
  meshCommand,
  inspectMesh,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { ago, note, oneLine, paint, print, printJson, uptime } from "../terminal/output.ts";
import { unhostedGraph } from "./known.ts";
import { graphArgument, graphName } from "./target.ts";
import { printTable } from "../terminal/table.ts";
import { shortIds } from "../arguments/short-id.ts";

interface ListOptions extends MeshOptions {
  readonly state?: State;
  readonly search?: string;
  readonly limit?: number;
}

type State = "busy" | "waiting" | "asleep" | "over" | "failed" | "canceled";

interface Row extends Omit<ThreadSummary, "state"> {
  readonly graph: string;
  readonly state: State;
  /** When a sleeping run wakes up, in ms since the epoch. */
  readonly until?: number;
}

const HEADER = ["GRAPH", "THREAD", "STATE", "RECORDS", "CHANGED"];
const COLORS = {
  busy: "cyan",
  waiting: "yellow",
  asleep: "blue",
  over: "dim",
  failed: "red",
  canceled: "dim",
} as const;
const DEFAULT_LIMIT = 100;

/** `plexus workflow ls` */
export function workflowListCommand(): Command {
  return meshCommand("ls", "list the threads of a graph, or of all graphs")
    .argument("[graph]", "only those of this graph")
    .addOption(
      new Option("--state <state>", "only those in this state").choices(Object.keys(COLORS)),
    )
    .option("--search <text>", "only those with this text in their name")
    .option(
      "-n, --limit <n>",
      `show only this many, those that changed last (default: ${DEFAULT_LIMIT})`,
      countArgument,
    )
    .addHelpText(
      "after",
      "\nSTATE is busy, waiting (for an answer or an event), asleep (it continues by itself), failed, canceled or over. The last to change come last. With --json: one array.",
    )
    .action(async (argument: string | undefined, options: ListOptions) => {
      const wanted = argument === undefined ? undefined : graphName(await graphArgument(argument));
      await inspectMesh(options, async (mesh) => {
        const found = await threadsOf(mesh, wanted, options);
        const { limit = DEFAULT_LIMIT } = options;
        const rows = found.slice(-limit);
        const short = shortIds(found.map(({ thread }) => thread));
        if (options.json) printJson(rows);
        else if (rows.length === 0) print(`No such threads in mesh ${mesh.mesh}.`);
        else
          printTable(
            HEADER,
            rows.map((row) => cells({ ...row, thread: short(row.thread) })),
            { spare: ["RECORDS"] },
          );
        if (rows.length < found.length) note(`${found.length - rows.length} more: use --limit.`);
      });
    });
}

async function threadsOf(
  mesh: Mesh,
  wanted: string | undefined,
  { state, search = "" }: ListOptions,
): Promise<Row[]> {
  const known = await knownGraphs(mesh);
  if (wanted !== undefined && !known.includes(wanted)) {
    throw await unhostedGraph(mesh, wanted);
  }
  const rows: Row[] = [];
  for (const graph of wanted === undefined ? known : [wanted]) {
    for await (const thread of mesh.threads(graphContract(graph)).summaries()) {
      if (!thread.thread.toLowerCase().includes(search.toLowerCase())) continue;
      const row = { graph, ...thread, ...stateColumns(thread) };
      if (state === undefined || row.state === state) rows.push(row);
    }
  }
  return rows.toSorted((a, b) => a.at - b.at || a.position - b.position);
}

function stateColumns({ state }: ThreadSummary): Pick<Row, "state" | "until"> {
  return typeof state === "string" ? { state } : { state: "asleep", until: state.until };
}

function cells({ graph, thread, state, until, position, at }: Row): string[] {
  const left = until === undefined ? "" : ` for ${uptime((until - Date.now()) / 1_000)}`;
  return [
    oneLine(graph),
    paint("bold", oneLine(thread)),
    paint(COLORS[state], state + left),
    String(position),
    ago(at),
  ];
}
