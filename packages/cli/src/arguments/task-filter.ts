import type { TaskFilter } from "@plexus/mesh";
import { Option } from "commander";
import { nameArgument, type MeshCommand, type MeshOptions } from "./mesh-options.ts";

/** The options that choose tasks. */
export interface FilterOptions extends MeshOptions {
  readonly agent?: string;
  readonly capability?: string;
  readonly state?: NonNullable<TaskFilter["state"]>;
  readonly search?: string;
}

const STATES = "submitted working completed failed canceled rejected input_required dead";

/** Adds the options of {@link FilterOptions}. */
export function chooseTasks(command: MeshCommand): MeshCommand {
  return command
    .option("--agent <name>", "only those of this agent", nameArgument)
    .option("--capability <name>", "only those of this capability", nameArgument)
    .addOption(new Option("--state <state>", "only those in this state").choices(STATES.split(" ")))
    .option(
      "--search <text>",
      "only those with this id or key, their own or their event's, or this text in their error",
    );
}

export function filterOf({ agent, capability, state, search }: FilterOptions): TaskFilter {
  return { agent, capability, state, text: search };
}
