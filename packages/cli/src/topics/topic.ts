import { Command } from "commander";
import { topicLagCommand } from "./lag.ts";
import { topicListCommand } from "./list.ts";
import { topicPublishCommand } from "./publish.ts";
import { topicReplayCommand } from "./replay.ts";
import { subscriptionCommands } from "./subscriptions.ts";

/** `plexus topic` */
export function topicCommand(): Command {
  const command = new Command("topic")
    .description("work with the durable topics of a mesh, and with their subscriptions")
    .addCommand(topicListCommand())
    .addCommand(topicLagCommand())
    .addCommand(topicPublishCommand())
    .addCommand(topicReplayCommand());
  for (const one of subscriptionCommands()) command.addCommand(one);
  return command;
}
