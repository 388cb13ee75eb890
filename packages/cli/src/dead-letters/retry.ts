import type { Mesh } from "@plexus/mesh";
import { Option, type Command } from "commander";
import { prepareCall } from "../arguments/contract-input.ts";
import type { MeshOptions } from "../arguments/mesh-options.ts";
import { readInput } from "../arguments/read-input.ts";
import { print, printJson } from "../terminal/output.ts";
import { decisionCommand } from "./choice.ts";

/** `plexus dlq retry`, `plexus task retry` */
export function dlqRetryCommand(): Command {
  const another = "as a new task with this input: JSON, @file, or - for standard input";
  return decisionCommand({
    verb: "retry",
    description: "execute dead letters again, from their first attempt on",
    done: "retried",
    async decide(mesh, id, { input, ...options }) {
      const edit = input === undefined ? undefined : await editOf(mesh, id, input, options);
      const task = await mesh.tasks.deadLetters.retry(id, edit);
      if (options.json) printJson({ retried: [id], failed: [], ...(edit && { task: task.id }) });
      else print(edit ? `retried ${id} as ${task.id}` : `retried ${id}`);
    },
  }).addOption(new Option("--input <json>", another).conflicts("all"));
}

async function editOf(mesh: Mesh, id: string, typed: string, options: MeshOptions) {
  const { agent, capability, event, about } = await mesh.tasks.deadLetters.get(id);
  if (event || about) return { input: (await readInput(typed)).json }; // no agent publishes a schema for this input
  return prepareCall(mesh, agent, capability, await readInput(typed), options);
}
