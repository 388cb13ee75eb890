import { Command } from "commander";
import { decideListCommand, decideShowCommand } from "./show.ts";
import { decideVerifyCommand } from "./verify.ts";
import { decideReportCommand, decideWeightsCommand } from "./weights.ts";

/** `plexus decide list|show|verify|report|weights` */
export function decideCommand(): Command {
  return new Command("decide")
    .description("see what votes have decided, check their proofs, and weigh the voters")
    .addCommand(decideListCommand())
    .addCommand(decideShowCommand())
    .addCommand(decideVerifyCommand())
    .addCommand(decideReportCommand())
    .addCommand(decideWeightsCommand());
}
