import { Command } from "commander";
import { pinCommand, releaseCommand, statusCommand } from "./manual.ts";
import { runCommand } from "./run.ts";
import { simulateCommand } from "./simulate.ts";

/** `plexus autoscale` */
export function autoscaleCommand(): Command {
  return new Command("autoscale")
    .description("start and stop replicas as the load asks, by the policies of a mesh file")
    .addCommand(runCommand(), { isDefault: true })
    .addCommand(statusCommand())
    .addCommand(pinCommand())
    .addCommand(releaseCommand())
    .addCommand(simulateCommand())
    .addHelpText("after", "\nrun is the default: plexus autoscale --driver docker --dry-run");
}
