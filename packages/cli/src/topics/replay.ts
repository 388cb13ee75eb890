import { setTimeout as sleep } from "node:timers/promises";
import { toMs } from "@plexus/core";
import type { From, Mesh, StoredEventContext } from "@plexus/mesh";
import { InvalidArgumentError, type Command } from "commander";
import { UsageError } from "../terminal/exit-codes.ts";
import { fired } from "../terminal/interrupt.ts";
import { countArgument, meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, paint, print, printJson, toLine } from "../terminal/output.ts";
import { sinceArgument, type TypedTime } from "../arguments/time-argument.ts";
import { topicArgument } from "./argument.ts";

interface ReplayCommandOptions extends MeshOptions {
  readonly from?: TypedTime;
  readonly sequence?: number;
  readonly where?: Record<string, string>;
  readonly count?: number;
  readonly follow?: true;
}

/** `plexus topic replay` */
export function topicReplayCommand(): Command {
  return meshCommand("replay", "print the events that a durable topic has stored, oldest first")
    .argument("<topic>", "as it is declared: bars.{symbol}", topicArgument)
    .option(
      "--from <time>",
      'stored since then: a time, or how long ago, such as "10m"',
      sinceArgument,
    )
    .option("--sequence <n>", "from this number on", countArgument)
    .option("--where <parameter=value...>", "only events with this value", whereArgument)
    .option("-n, --count <n>", "stop after this many events", countArgument)
    .option("-f, --follow", "then show what is published, until Ctrl-C")
    .addHelpText(
      "after",
      "\nReads without taking events from any subscriber. With --json: one line per event.",
    )
    .inspectAction(replay);
}

async function replay(
  mesh: Mesh,
  name: string,
  options: ReplayCommandOptions,
  signal: AbortSignal,
): Promise<void> {
  const { where = {}, count = Infinity } = options;
  const from = beginning(options);
  const ahead = options.from && options.from.time.getTime() > Date.now() ? options.from : undefined;
  if (ahead !== undefined && !options.follow && !options.json) {
    note(`plexus: ${ahead.text} is in the future, so nothing has been stored since then.`);
  }
  const topic = await mesh.topics.get(name);
  let shown = 0;
  const enough = Promise.withResolvers<void>();
  const show = async (value: unknown, context: StoredEventContext): Promise<void> => {
    if (shown >= count) return;
    if (options.json) printJson(asJson(value, context));
    else print(describe(value, context));
    if (++shown >= count) enough.resolve();
    // Apply backpressure: a slow reader of stdout slows the replay down, and no event is dropped.
    if (process.stdout.writableNeedDrain) {
      await new Promise<void>((resolve) => process.stdout.once("drain", resolve));
    }
  };
  await using subscription = await mesh.subscribe(topic, show, { from, where, showsStopped: true });
  const ends = [fired(signal), enough.promise, subscription.ended];
  if (options.timeout !== undefined && options.follow)
    ends.push(sleep(toMs(options.timeout), undefined, { ref: false }));
  if (!options.follow) ends.push(subscription.caughtUp);
  await Promise.race(ends);
}

function beginning({ from, sequence }: ReplayCommandOptions): From {
  if (from !== undefined && sequence !== undefined) {
    throw new UsageError("--from and --sequence both say where to begin: use one of them.");
  }
  if (sequence !== undefined) return { sequence };
  return from === undefined ? "all" : { time: from.time };
}

function asJson(value: unknown, context: StoredEventContext): object {
  const { sequence, partition, eventId, subject, sender, sentAt, storedAt } = context;
  return { sequence, partition, id: eventId, subject, sender, sentAt, storedAt, value };
}

/** Formats an event as one line: `2026-01-31 12:34:56.789 17 bars.SPX  { … }` */
function describe(value: unknown, { sequence, subject, storedAt }: StoredEventContext): string {
  const time = new Date(storedAt).toISOString().slice(0, 23).replace("T", " ");
  return `${paint("dim", time)} ${paint("cyan", String(sequence))} ${subject}  ${toLine(value)}`;
}

function whereArgument(text: string, earlier: Record<string, string> = {}): Record<string, string> {
  const at = text.indexOf("=");
  if (at < 1) throw new InvalidArgumentError("Write it like symbol=SPX.");
  return { ...earlier, [text.slice(0, at)]: text.slice(at + 1) };
}
