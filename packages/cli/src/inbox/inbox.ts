import { Command } from "commander";
import { actionCommands } from "./actions.ts";
import { listCommand, showCommand } from "./list.ts";
import { ruleCommand, sweepCommand } from "./rules.ts";

/** `plexus inbox` */
export function inboxCommand(): Command {
  const inbox = new Command("inbox")
    .description("see and answer all that waits for a person")
    .addCommand(listCommand(), { isDefault: true });
  for (const one of [showCommand(), ...actionCommands(), ruleCommand(), sweepCommand()])
    inbox.addCommand(one);
  return inbox;
}
