import type { RecordedEntityEvent } from "@plexus/mesh";
import { Command } from "commander";
import {
  countArgument,
  inspectMesh,
  meshCommand,
  nameArgument,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { sinceArgument } from "../arguments/time-argument.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { isGraphHost } from "../terminal/graph-hosts.ts";
import { ago, note, oneLine, paint, print, printJson, toLine, toText } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

const HEADER = ["SEQUENCE", "WHEN", "COMMAND", "EVENT", "DATA"];
const DEFAULT_LIMIT = 100;

/** `plexus entity show|history` */
export function entityCommand(): Command {
  return new Command("entity")
    .description("show the state of an entity's key, and its history")
    .addCommand(showCommand())
    .addCommand(historyCommand());
}

function onKey(name: string, description: string): Command {
  return meshCommand(name, description)
    .argument("<entity>", "its name", entityArgument)
    .argument("<key>", "which one");
}

function entityArgument(text: string): string {
  if (!isGraphHost({ agent: nameArgument(text) })) return text;
  throw new UsageError(`${text} hosts a graph: \`plexus workflow show\` shows its threads.`);
}

function showCommand(): Command {
  return onKey("show", "show the state of a key")
    .option(
      "--at <when>",
      'as it was at a sequence of its history, at a time, or "10m" ago',
      (text) => (/^\d{1,15}$/.test(text) ? Number(text) : sinceArgument(text).time),
    )
    .addHelpText(
      "after",
      "\nNeeds a process that hosts the entity. With --json: {entity, key, state, sequence}.",
    )
    .action((entity: string, key: string, options: MeshOptions & { at?: number | Date }) =>
      inspectMesh(options, async (mesh, signal) => {
        const { at, timeout, json } = options;
        const { state, sequence } = await mesh.entities.state(entity, key, { at, timeout, signal });
        if (json) return printJson({ entity, key, state, sequence });
        if (sequence === 0)
          note(
            `Nothing is recorded of ${entity} ${oneLine(key)}${at === undefined ? "" : " until then"}: this is the initial state.`,
          );
        print(toText(state));
      }),
    );
}

function historyCommand(): Command {
  return onKey("history", "list the events of a key, the newest last")
    .option("-n, --limit <n>", "the newest so many", countArgument, DEFAULT_LIMIT)
    .addHelpText(
      "after",
      "\nShows them as they were recorded, and needs no host. With --json: one array.",
    )
    .action((entity: string, key: string, options: MeshOptions & { limit: number }) =>
      inspectMesh(options, async (mesh, signal) => {
        const { limit, timeout, json } = options;
        const found = await mesh.entities.lastEvents(entity, key, limit + 1, { timeout, signal });
        const events = found.slice(-limit);
        if (json) printJson(events);
        else if (found.length === 0) print(`Nothing has happened to ${entity} ${oneLine(key)}.`);
        else printTable(HEADER, events.map(row), { cut: ["DATA"] });
        if (found.length > limit) note("There are more: use --limit.");
      }),
    );
}

function row({ sequence, at, command, type, data }: RecordedEntityEvent): string[] {
  return [String(sequence), ago(at), oneLine(command), paint("bold", oneLine(type)), toLine(data)];
}
