import { Command } from "commander";
import { dlqRetryCommand } from "../dead-letters/retry.ts";
import { taskCancelCommand } from "./cancel.ts";
import { taskContinueCommand } from "./continue.ts";
import { taskListCommand } from "./list.ts";
import { taskShowCommand } from "./show.ts";
import { taskSubmitCommand } from "./submit.ts";
import { taskValuesCommand } from "./values.ts";
import { taskWatchCommand } from "./watch.ts";

/** `plexus task submit|ls|show|watch|cancel|continue|retry|values` */
export function taskCommand(): Command {
  return new Command("task")
    .description("submit durable tasks, and follow their progress")
    .addCommand(taskSubmitCommand())
    .addCommand(taskListCommand())
    .addCommand(taskShowCommand())
    .addCommand(taskWatchCommand())
    .addCommand(taskCancelCommand())
    .addCommand(taskContinueCommand())
    .addCommand(dlqRetryCommand())
    .addCommand(taskValuesCommand());
}
