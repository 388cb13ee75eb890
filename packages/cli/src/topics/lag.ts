import { waitingWork, type Mesh, type TopicLag } from "@plexus/mesh";
import type { Command } from "commander";
import { haltOf } from "../agents/halted.ts";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { noteWaits } from "../terminal/waiting-work.ts";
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
      if (options.json) return printJson(lags);
      if (lags.length === 0) return print("No named subscriptions.");
      const rows = lags.map((lag) => row(lag, stateOf(mesh, lag)));
      printTable(HEADER, rows, { spare: ["REDELIVERED", "ACTIVE", "IN HAND", "RUNNABLE"] });
      await noteWaits(waitingWork(mesh, lags).then((all) => all.filter((work) => work.topic)));
    });
}

async function everyLag(mesh: Mesh): Promise<TopicLag[]> {
  const topics = await mesh.topics();
  return (await Promise.all(topics.map(({ topic }) => mesh.topics.lag(topic)))).flat();
}

function stateOf(mesh: Mesh, { subscription, replacedBy, paused }: TopicLag): string {
  if (replacedBy) return `replaced by ${replacedBy}`;
  const [agent = "", capability = ""] = subscription.includes(".") ? subscription.split(".") : [];
  if (haltOf(mesh, { agent, capability })) return paint("red", "halted");
  return paused ? paint("yellow", "paused") : "-";
}

function row(lag: TopicLag, state: string): string[] {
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
    state,
  ];
}
