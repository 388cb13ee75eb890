import {
  GRAPH_PREFIX,
  MeshError,
  PRIORITIES,
  fromJson,
  ignoring,
  zoneMisreading,
} from "@plexus/core";
import type { Mesh, TaskSchedule } from "@plexus/mesh";
import { Option, type Command } from "commander";
import {
  durationArgument,
  meshCommand,
  nameArgument,
  withMesh,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { readInput } from "../arguments/read-input.ts";
import { timeArgument } from "../arguments/time-argument.ts";
import { describedBy } from "../arguments/contract-input.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { print, printJson } from "../terminal/output.ts";
import { printSchedule, timeIn } from "./view.ts";

interface SetOptions extends MeshOptions, Omit<TaskSchedule, "agent" | "capability" | "input"> {
  readonly graph?: string;
  readonly dryRun?: true;
}

/** `plexus schedule set` */
export function setCommand(): Command {
  return meshCommand("set", "create or change a schedule")
    .aliases(["add", "create"])
    .usage(
      "[options] <name> <agent> <capability> [input]\n       … set [options] <name> --graph <graph> [input]",
    )
    .argument("<name>", "name of the schedule", nameArgument)
    .argument(
      "[what...]",
      "agent, capability and input: JSON, @file with JSON, or - for standard input",
    )
    .option("--graph <name>", "begin runs of this graph instead of tasks", nameArgument)
    .option("--cron <expression>", "[second] minute hour day month weekday")
    .option("--time-zone <zone>", "of --cron, such as Europe/Berlin (default: UTC)")
    .option("--every <duration>", 'an interval, such as "15m"', durationArgument)
    .option("--at <time>", "once, such as 2030-01-31T09:30:00Z", (text) => timeArgument(text).time)
    .addOption(
      new Option(
        "--overlap <policy>",
        "what to do while the previous one runs (default: allow)",
      ).choices(["allow", "skip", "wait", "cancel"]),
    )
    .addOption(
      new Option("--catch-up <policy>", "which missed times fire; default: latest").choices([
        "latest",
        "all",
        "none",
      ]),
    )
    .option(
      "--grace <duration>",
      "how late a firing may be before it counts as missed (default: 10s)",
      durationArgument,
    )
    .option("--time-field <field>", "this field of the input gets the planned time")
    .addOption(
      new Option("--priority <priority>", "default: normal").choices(Object.keys(PRIORITIES)),
    )
    .option("--deadline <duration>", "each task must have ended within this", durationArgument)
    .option("--about <id>", "the person whom the input is about, for `plexus forget`")
    .option("--dry-run", "only show the first ten times")
    .addHelpText(
      "after",
      '\nExample: plexus schedule set digest jobs digest --cron "0 8 * * MON-FRI" --time-zone Europe/Berlin',
    )
    .action(set);
}

async function set(name: string, what: string[], options: SetOptions): Promise<void> {
  const {
    graph,
    cron,
    timeZone,
    every,
    at,
    overlap,
    catchUp,
    grace,
    timeField,
    priority,
    deadline,
    about,
  } = options;
  const named = graph === undefined ? 2 : 0;
  if (what.length < named || what.length > named + 1)
    throw new UsageError(
      "Name an agent and its capability, or --graph; then at most one input. Put a cron expression in quotes.",
    );
  if ([cron, every, at].filter((one) => one !== undefined).length !== 1)
    throw new UsageError("Say when with one of --cron, --every and --at.");
  const { json } = await readInput(what[named]);
  const spec = {
    cron,
    timeZone,
    every,
    at,
    overlap,
    catchUp,
    grace,
    timeField,
    priority,
    deadline,
    about,
  };
  await withMesh(options, async (mesh, signal) => {
    if (options.dryRun) {
      const next = await mesh.schedules.preview(spec);
      if (options.json) printJson({ next });
      else print(next.map((time) => timeIn(time, timeZone)).join("\n") || "It would never fire.");
      return;
    }
    await assertUnambiguousZone(mesh, name, timeZone);
    const target = await (graph === undefined
      ? taskOf(mesh, what, json)
      : runOf(mesh, graph, json));
    (options.json ? printJson : printSchedule)(
      await mesh.schedules.set(name, { ...spec, ...target }, { signal }),
    );
  });
}

async function taskOf(mesh: Mesh, [agent = "", capability = ""]: string[], json: unknown) {
  const described = await describedBy(mesh, agent, capability);
  return { agent, capability, input: fromJson(described?.input ?? {}, json) };
}

async function runOf(mesh: Mesh, graph: string, json: unknown) {
  if (mesh.agents(GRAPH_PREFIX + graph).length === 0) return { graph, input: fromJson({}, json) };
  const { remoteGraph } = await import("@plexus/workflow");
  const { input = {} } = await remoteGraph(mesh, graph).describe();
  return { graph, input: fromJson(input, json) };
}

/** Rejects an ambiguous time zone, unless the schedule already has it, so that a script which sets it at each deploy keeps working. */
async function assertUnambiguousZone(
  mesh: Mesh,
  name: string,
  timeZone: string | undefined,
): Promise<void> {
  const ambiguity = zoneMisreading(timeZone);
  if (ambiguity === undefined) return;
  const stored = await mesh.schedules.get(name).catch(ignoring("NO_SCHEDULE"));
  if (stored && "cron" in stored.when && stored.when.timeZone === timeZone) return;
  throw new MeshError("INVALID_INPUT", ambiguity);
}
