import { Command } from "commander";
import { topicLagCommand } from "./lag.ts";
import { topicListCommand } from "./list.ts";
import { topicPublishCommand } from "./publish.ts";
import { topicReplayCommand } from "./replay.ts";

/** `plexus topic ls|lag|replay` */
export function topicCommand(): Command {
  return new Command("topic")
    .description("see the durable topics of a mesh, and what is stored on them")
    .addCommand(topicListCommand())
    .addCommand(topicLagCommand())
    .addCommand(topicPublishCommand())
    .addCommand(topicReplayCommand());
}
