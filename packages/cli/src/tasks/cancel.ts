import { MeshError } from "@plexus/core";
import type { Command } from "commander";
import { decisionCommand } from "../dead-letters/choice.ts";
import { print, printJson } from "../terminal/output.ts";

/** `plexus task cancel` */
export function taskCancelCommand(): Command {
  return decisionCommand({
    verb: "cancel",
    description: "end tasks for good, running or not",
    done: "canceled",
    async decide(mesh, id, { json }) {
      const task = mesh.tasks.get(id);
      if (!(await task.cancel())) {
        const { state } = await task.status();
        throw new MeshError("CONFLICT", `Task ${id} has ended before: ${state}.`, {
          retryable: false,
        });
      }
      if (json) printJson({ canceled: id });
      else print(`canceled ${id}`);
    },
  }).addHelpText("after", "With an id, exits 1 (CONFLICT) when the task has ended before.");
}
