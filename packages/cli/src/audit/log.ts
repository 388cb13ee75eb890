import { once } from "node:events";
import type { AuditEntry } from "@plexus/core";
import type { ReadAuditOptions } from "@plexus/mesh";
import type { Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { sinceArgument } from "../arguments/time-argument.ts";
import { note, oneLine, paint, print, printJson } from "../terminal/output.ts";

const MARKS = { valid: "", none: "unsigned", unchecked: "unchecked", invalid: "INVALID" };

const time = (text: string): Date => sinceArgument(text).time;

/** `plexus audit log` */
export function auditLogCommand(): Command {
  return meshCommand("log", "show who did what, oldest first")
    .option("--actor <name>", "only what this principal did")
    .option("--action <name>", "only this action, such as task.cancel, or all of task")
    .option("--target <name>", "only what was done to this, such as analyst or analyst.score")
    .option("--outcome <outcome>", "only ok, refused, or this error code")
    .option("--id <id>", "only about this task, call or run")
    .option("--since <time>", "from this time on, or for the last 10m", time)
    .option("--until <time>", "up to this time", time)
    .option("-f, --follow", "wait for further entries")
    .addHelpText(
      "after",
      "\nA line has time, actor, action, target, outcome and details. With --json: one object a line. Only plexus audit verify finds what is missing.",
    )
    .inspectAction(async (mesh, options: MeshOptions & ReadAuditOptions, signal: AbortSignal) => {
      let any = false;
      for await (const entry of mesh.audit.read({ ...options, signal })) {
        any = true;
        if (options.json) printJson(entry);
        else print(lineOf(entry));
        if (process.stdout.writableNeedDrain) await once(process.stdout, "drain", { signal });
      }
      if (!any && !options.json) note(`No such entries in mesh ${mesh.mesh}.`);
    });
}

function lineOf(entry: AuditEntry): string {
  const { at, actor, action, target, outcome, from, recordedBy, signature } = entry;
  const mark = MARKS[signature];
  const details = [...Object.entries(entry.details ?? {}), ["from", from]];
  return [
    paint("dim", new Date(at).toISOString()),
    ...(mark ? [paint(signature === "invalid" ? "red" : "yellow", `[${mark}]`)] : []),
    (actor === recordedBy ? actor : `${word(actor)} (says ${recordedBy})`).padEnd(20),
    word(action).padEnd(16),
    word(target).padEnd(20),
    paint(outcome === "ok" ? "green" : "red", word(outcome)),
    paint("dim", details.map((pair) => pair.map(word).join("=")).join(" ")),
  ].join("  ");
}

/** Formats a value as one field of a line, in quotes if it could be mistaken for several fields. */
function word(value: unknown): string {
  const text = String(value);
  return /^[\w.:/@$*>~+()-]+$/.test(text) ? text : oneLine(JSON.stringify(text));
}
