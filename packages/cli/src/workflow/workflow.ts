import { Command } from "commander";
import { workflowApplyTimeoutsCommand } from "./apply-timeouts.ts";
import { workflowCancelCommand } from "./cancel.ts";
import { workflowDeleteCommand } from "./delete.ts";
import { workflowForkCommand } from "./fork.ts";
import { workflowGraphCommand } from "./graph.ts";
import { workflowListCommand } from "./list.ts";
import { workflowResumeCommand } from "./resume.ts";
import { workflowRunCommand } from "./run.ts";
import { workflowServeCommand } from "./serve.ts";
import { workflowShowCommand } from "./show.ts";
import { workflowWatchCommand } from "./watch.ts";

/** `plexus workflow serve|run|ls|show|watch|resume|apply-timeouts|fork|cancel|delete|graph` */
export function workflowCommand(): Command {
  return new Command("workflow")
    .description("host and run graphs, and inspect and control their runs")
    .addHelpText(
      "after",
      `
A graph is named as its file names it, or by that file: review.ts, or review.ts#name if it exports several. Exit codes as everywhere,
and 6 for a run that waits for an answer or an event.`,
    )
    .addCommand(workflowServeCommand())
    .addCommand(workflowRunCommand())
    .addCommand(workflowListCommand())
    .addCommand(workflowShowCommand())
    .addCommand(workflowWatchCommand())
    .addCommand(workflowResumeCommand())
    .addCommand(workflowApplyTimeoutsCommand())
    .addCommand(workflowForkCommand())
    .addCommand(workflowCancelCommand())
    .addCommand(workflowDeleteCommand())
    .addCommand(workflowGraphCommand());
}
