import { defined } from "@plexus/core";
import type { Mesh, StuckKey } from "@plexus/mesh";
import { InvalidArgumentError, type Command } from "commander";
import { countArgument, meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { sinceArgument, type TypedTime } from "../arguments/time-argument.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { note, oneLine, plural, print, printJson, shellWord, uptime } from "../terminal/output.ts";
import { canAsk, confirmAction } from "../terminal/question.ts";
import { printTable } from "../terminal/table.ts";
import { topicArgument } from "./argument.ts";

const HEADER = ["KEY", "SEQUENCE", "AGE", "WAITING", "STATE", "TASK", "REASON"];

interface RewindOptions extends MeshOptions {
  readonly from?: TypedTime;
  readonly sequence?: number;
  readonly all?: true;
  readonly yes?: true;
}

interface SkipOptions extends MeshOptions {
  readonly before?: TypedTime;
  readonly key?: string;
  readonly sequence?: number;
  readonly all?: true;
  readonly yes?: true;
}

/** `plexus topic stuck|pause|resume|rewind|skip|remove` */
export function subscriptionCommands(): Command[] {
  return [
    about("stuck", "list the keys whose oldest event makes no progress, and why")
      .option("--limit <n>", "the most keys to list", countArgument, 100)
      .inspectAction(stuck),
    change(
      "pause",
      "start no more events until it is resumed",
      (which) => `Paused. Resume it with: plexus topic resume ${which}`,
    ),
    change("resume", "end a subscription's pause", () => "Resumed."),
    about("rewind", "handle stored events again; open events are never skipped")
      .option(
        "--from <time>",
        'those stored since then: a time, or how long ago, such as "10m"',
        sinceArgument,
      )
      .option("--sequence <n>", "those from this number on", countArgument)
      .option("--all", "all that the topic keeps")
      .option("--yes", "do not ask at a terminal")
      .inspectAction(rewind),
    about("skip", "make a listener skip open events; only counts them without --yes")
      .option(
        "--before <time>",
        'those stored before then: a time, or how long ago, such as "1h"',
        sinceArgument,
      )
      .option("--key <key>", "those of this key", onlyKey)
      .option("--sequence <n>", "those up to this number", countArgument)
      .option("--all", "all that are open")
      .option("--yes", "yes, really")
      .addHelpText(
        "after",
        '\nWith --json: {"topic", "subscription", "events", "unread", "sequence"}.',
      )
      .inspectAction(skip),
    change(
      "remove",
      "delete the position of a subscription that no process runs",
      () => "Removed. The topic keeps its events.",
    ).alias("rm"),
  ];
}

function about(verb: string, description: string) {
  return meshCommand(verb, description)
    .argument("<topic>", "as it is declared: bars.{symbol}", topicArgument)
    .argument("<subscription>", "its name, or agent.capability for a capability that listens");
}

function change(
  verb: "pause" | "resume" | "remove",
  description: string,
  done: (which: string) => string,
): Command {
  return about(verb, description).inspectAction(
    async (mesh, topic: string, subscription: string, options: MeshOptions) => {
      await mesh.topics[verb](topic, subscription);
      if (options.json) printJson({ topic, subscription, [`${verb}d`]: true });
      else print(done(`${shellWord(topic)} ${subscription}`));
    },
  );
}

async function stuck(
  mesh: Mesh,
  topic: string,
  subscription: string,
  { json, limit }: MeshOptions & { limit: number },
): Promise<void> {
  const keys = await mesh.topics.stuck(topic, subscription, { limit });
  if (json) return printJson(keys);
  if (keys.length === 0) return print(`No key of ${subscription} is stuck.`);
  printTable(HEADER, keys.map(row), { spare: ["SEQUENCE"] });
  if (keys.length === limit) note("There may be more. Raise --limit to see them.");
}

function row({
  key,
  sequence,
  ageMs,
  waiting,
  state,
  task = "-",
  waitsFor,
  reason,
}: StuckKey): string[] {
  const error = reason && oneLine(`${reason.code}: ${reason.message}`);
  const why = waitsFor && error ? `${waitsFor} (${error})` : (waitsFor ?? error ?? "-");
  return [oneLine(key), String(sequence), uptime(ageMs / 1_000), String(waiting), state, task, why];
}

async function rewind(
  mesh: Mesh,
  topic: string,
  subscription: string,
  options: RewindOptions,
  signal: AbortSignal,
): Promise<void> {
  const { from, sequence, all, yes, json } = options;
  if ([from, sequence, all].filter(Boolean).length !== 1)
    throw new UsageError("Say how far to go back, with one of --from, --sequence and --all.");
  const to = from ? { time: from.time.getTime() } : sequence ? { sequence } : "all";
  const { events, isExact } = await mesh.topics.countRewind(topic, subscription, to);
  const what = `${isExact ? "" : "at most "}${plural(events, "event")} of ${subscription}`;
  // A script that was started at a terminal, and logs its output, must not stop here.
  const asks = !yes && events > 0 && canAsk(options) && process.stdout.isTTY;
  if (asks && !(await confirmAction(`Repeat ${what}, with their effects?`, signal))) return;
  await mesh.topics.rewind(topic, subscription, to);
  if (json) return printJson({ topic, subscription, to, events });
  const lag = (await mesh.topics.lag(topic)).find((one) => one.subscription === subscription);
  const open = plural(lag ? lag.pending + lag.ackPending : 0, "open event");
  print(`Rewound. ${subscription} has ${open}${lag?.paused ? ", and is still paused" : ""}.`);
  if (!asks) print(`This repeats ${what}.`);
}

function onlyKey(key: string, earlier: string | undefined): string {
  if (earlier === undefined) return key;
  throw new InvalidArgumentError("Skip one key at a time.");
}

async function skip(
  mesh: Mesh,
  topic: string,
  subscription: string,
  { before, key, sequence, all, yes, json }: SkipOptions,
): Promise<void> {
  const selection = defined({ before: before?.time, key, sequence });
  if ((Object.keys(selection).length === 0) === (all === undefined))
    throw new UsageError("Choose events with --before, --key and --sequence, or give --all.");
  const count = await mesh.topics.skip(topic, subscription, all ? "all" : selection, {
    dryRun: !yes,
  });
  const { events, unread } = count;
  const more = unread === 0 ? "" : `, and those of this key among ${unread} that no host has read`;
  const what = `${plural(events, "event")} of ${subscription}${more}`;
  if (!yes && events + unread > 0)
    throw new UsageError(`This would skip ${what}. Add --yes to confirm.`);
  if (json) printJson({ topic, subscription, ...count });
  else print(yes ? `Skipped ${what}.` : `${subscription} has no such open events.`);
}
