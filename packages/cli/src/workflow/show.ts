import {
  diffStates,
  graphContract,
  readRun,
  type RemoteGraph,
  type StateDifference,
  type StateSnapshot,
} from "@plexus/workflow";
import { InvalidArgumentError, type Command } from "commander";
import { UsageError } from "../terminal/exit-codes.ts";
import {
  inspectMesh,
  meshCommand,
  repeatable,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import {
  ago,
  oneLine,
  paint,
  print,
  printJson,
  printJsonArray,
  shorten,
  splitConversations,
  toLine,
} from "../terminal/output.ts";
import { aboutGraph } from "./known.ts";
import { printStack } from "../terminal/debugging.ts";
import { showLogs, showSteps, stackOfRun } from "./steps.ts";
import { openWaits } from "./outcome.ts";
import { graphArgument, nextCommands, openGraph, wholeThread, type NextCommand } from "./target.ts";
import { isWide, printTable } from "../terminal/table.ts";

interface ShowOptions extends MeshOptions {
  readonly checkpoint?: number;
  readonly diff?: readonly number[];
  readonly history?: true;
  readonly steps?: true;
  readonly logs?: true;
  readonly compare?: string;
}

const HEADER = ["CHECKPOINT", "STEP", "STATUS", "NEXT", "WHEN"];
const COLORS = {
  idle: "dim",
  running: "cyan",
  waiting: "yellow",
  completed: "green",
  compensating: "magenta",
  failed: "red",
  canceled: "dim",
} as const;
/** The number of recent checkpoints that are shown without `--history`. */
const LAST = 5;

/** `plexus workflow show` */
export function workflowShowCommand(): Command {
  return meshCommand("show", "show a thread's status, questions, state and checkpoints")
    .argument("<graph>", "its name, or its file")
    .argument("<thread>", "which one")
    .option("--checkpoint <n>", "show the thread as it was at this checkpoint", checkpointArgument)
    .option(
      "--diff <checkpoints...>",
      "what has changed between two checkpoints",
      repeatable(checkpointArgument),
    )
    .option("--compare <thread>", "how the state of another thread differs")
    .option("--steps", "each execution of a node, with its time and failures")
    .option("--logs", "each execution of a node, with what it has logged")
    .option("--history", "all checkpoints, newest first")
    .addHelpText(
      "after",
      `
Reads what is recorded: no process need host the graph, unless it has reducers of its own and is named by its name. Values are shortened; with --json
they are whole: one object, with --history, --steps, --logs, --diff and --compare an array.`,
    )
    .action(async (argument: string, typed: string, options: ShowOptions, command: Command) => {
      const { checkpoint, diff, history, steps, logs, compare, json } = options;
      if (diff !== undefined && diff.length !== 2) {
        throw new UsageError("--diff takes two checkpoints, and must come after the thread.");
      }
      const target = await graphArgument(argument);
      await inspectMesh(options, async (mesh) => {
        const thread = await wholeThread(mesh, target, typed);
        const graph = openGraph(mesh, target);
        return aboutGraph(mesh, graph.name, async () => {
          if (diff !== undefined)
            return showDifferences(await differences(graph, thread, diff), json);
          if (history) return showAll(graph.checkpoints(thread, { values: json === true }), json);
          const then = checkpoint === undefined ? {} : { checkpoint };
          const store = mesh.threads(graphContract(graph.name));
          if (steps || logs) {
            const all = (await readRun(store, thread, then)).steps;
            if (!logs) return showSteps(all, json);
            return showLogs(all, await mesh.traces.logs({ graph: graph.name, thread }), json);
          }
          const state = await graph.getState(thread, then);
          if (compare !== undefined) {
            const other = await graph.getState(await wholeThread(mesh, target, compare));
            return showDifferences(diffStates(state, other), json);
          }
          const stack = await stackOfRun(store, state);
          if (json) return printJson({ graph: graph.name, ...state, stack });
          show(graph.name, state, nextCommands(command, argument, thread));
          printStack(stack);
          if (checkpoint !== undefined) return;
          const checkpoints = await graph.getStateHistory(thread, {
            limit: LAST + 1,
            values: false,
          });
          print("");
          printTable(HEADER, checkpoints.slice(0, LAST).map(row), { cut: ["NEXT"] });
          if (checkpoints.length > LAST) print(paint("dim", "older ones: --history"));
        });
      });
    });
}

/** Parses an argument that is a checkpoint's number. */
export function checkpointArgument(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError("Use a checkpoint's number.");
  return Number(text);
}

async function differences(
  graph: RemoteGraph,
  thread: string,
  checkpoints: readonly number[],
): Promise<StateDifference[]> {
  const states = checkpoints.map((checkpoint) => graph.getState(thread, { checkpoint }));
  const [before, after] = await Promise.all(states);
  return diffStates(before!, after!);
}

function showDifferences(found: readonly StateDifference[], json: true | undefined): void {
  if (json) printJson(found);
  else if (found.length === 0) print("The states are equal.");
  for (const { channel, before, after } of json ? [] : found) {
    print(paint("bold", oneLine(channel)));
    print(paint("red", fit(`- ${brief(before)}`)));
    print(paint("green", fit(`+ ${brief(after)}`)));
  }
}

/** Prints all checkpoints. Only each one's table row is kept in memory, not its state. */
async function showAll(checkpoints: AsyncIterable<StateSnapshot>, json?: true): Promise<void> {
  if (json) return printJsonArray(checkpoints);
  const rows: string[][] = [];
  for await (const one of checkpoints) rows.push(row(one));
  printTable(HEADER, rows, { cut: ["NEXT"] });
}

function fit(line: string): string {
  return isWide() ? line : shorten(line);
}

function brief(value: unknown): string {
  return value === undefined ? "(nothing)" : toLine(value);
}

function row({ checkpoint, step, status, next, at }: StateSnapshot): string[] {
  const nodes = next.map(oneLine).join(", ");
  return [String(checkpoint), String(step), paint(COLORS[status], status), nodes || "-", ago(at)];
}

function show(name: string, state: StateSnapshot, next: NextCommand): void {
  const { thread, run, status, step, checkpoint, at, values, error } = state;
  print(
    `${paint("bold", oneLine(thread))}  of ${name}  ${paint(COLORS[status], status)}  changed ${ago(at)}`,
  );
  print(`run ${oneLine(run) || "-"}, step ${step}, checkpoint ${checkpoint}`);
  if (state.next.length > 0) print(`next: ${shorten(state.next.map(oneLine).join(", "))}`);
  if (error) print(oneLine(`${error.code}: ${error.message}`));
  for (const line of openWaits(state, next, true)) print(line);
  const { conversations, rest = {} } = splitConversations(values);
  if (conversations.length > 0) print(["", ...conversations].join("\n"));
  const channels = Object.entries(rest).map(([channel, value]) => [oneLine(channel), brief(value)]);
  if (channels.length === 0) return;
  print("");
  printTable(["CHANNEL", "VALUE"], channels, { cut: ["VALUE"] });
}
