import type { Mesh, TopicLag } from "@plexus/mesh";
import type { Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { ago, paint, print, printJson, uptime } from "../terminal/output.ts";
import { topicArgument } from "./argument.ts";
import { printTable } from "../terminal/table.ts";

const HEADER = [
  "TOPIC",
  "SUBSCRIPTION",
  "PENDING",
  "IN HAND",
  "REDELIVERED",
  "GIVEN UP",
  "ACTIVE",
  "RUNNABLE",
  "OLDEST",
  "EXPIRED",
  "STATE",
];

/** `plexus topic lag` */
export function topicLagCommand(): Command {
  return meshCommand("lag", "show how far the subscriptions are behind")
    .argument(
      "[topic]",
      "only those of this topic, as it is declared: bars.{symbol}",
      topicArgument,
    )
    .addHelpText(
      "after",
      `
PENDING has not been delivered, IN HAND is being handled or waits to be delivered again (REDELIVERED), GIVEN UP
failed too often and was moved past. RUNNABLE runs or could run now, OLDEST is the age of the oldest open event,
and EXPIRED was deleted before it was handled. With --json: one array.`,
    )
    .inspectAction(async (mesh, topic: string | undefined, options: MeshOptions) => {
      const lags = topic === undefined ? await everyLag(mesh) : await mesh.topics.lag(topic);
      if (options.json) printJson(lags);
      else if (lags.length === 0) print("No named subscriptions.");
      else
        printTable(HEADER, lags.map(row), {
          spare: ["REDELIVERED", "ACTIVE", "IN HAND", "RUNNABLE"],
        });
    });
}

async function everyLag(mesh: Mesh): Promise<TopicLag[]> {
  const topics = await mesh.topics();
  return (await Promise.all(topics.map(({ topic }) => mesh.topics.lag(topic)))).flat();
}

function row(lag: TopicLag): string[] {
  return [
    paint("bold", lag.topic),
    lag.subscription,
    String(lag.pending),
    String(lag.ackPending),
    String(lag.redelivered),
    lag.givenUp === 0 ? "0" : paint("red", String(lag.givenUp)),
    ago(lag.lastActive),
    String(lag.runnable),
    lag.oldestMs === 0 ? "-" : uptime(lag.oldestMs / 1_000),
    lag.expired === 0 ? "0" : paint("red", String(lag.expired)),
    lag.replacedBy ? `replaced by ${lag.replacedBy}` : lag.paused ? paint("yellow", "paused") : "-",
  ];
}
