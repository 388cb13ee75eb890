import type { TopicInfo } from "@plexus/mesh";
import type { Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { ago, paint, print, printJson, uptime } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

const HEADER = [
  "TOPIC",
  "PARTITIONS",
  "EVENTS",
  "SEQUENCES",
  "BYTES",
  "NEWEST",
  "KEPT",
  "CONSUMERS",
];

/** `plexus topic ls` */
export function topicListCommand(): Command {
  return meshCommand("ls", "list the durable topics")
    .addHelpText("after", "\nWith --json: one array.")
    .inspectAction(async (mesh, options: MeshOptions) => {
      const topics = await mesh.topics();
      if (options.json) printJson(topics);
      else if (topics.length === 0) print(`No durable topics in mesh ${mesh.mesh}.`);
      else printTable(HEADER, topics.map(row), { spare: ["SEQUENCES", "PARTITIONS", "BYTES"] });
    });
}

function row(info: TopicInfo): string[] {
  const empty = info.lastAt === undefined;
  const keptMs = Math.min(info.keepMs || Infinity, info.deleteUnhandledAfterMs ?? Infinity);
  return [
    paint("bold", info.topic),
    String(info.partitions),
    String(info.events),
    empty ? "-" : `${info.firstSequence}-${info.lastSequence}`,
    String(info.bytes),
    ago(info.lastAt),
    keptMs === Infinity ? "forever" : uptime(Math.max(1, keptMs / 1_000)),
    String(info.consumers),
  ];
}
