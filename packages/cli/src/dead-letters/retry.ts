import type { Mesh } from "@plexus/mesh";
import { Option, type Command } from "commander";
import { prepareCall } from "../arguments/contract-input.ts";
import type { MeshOptions } from "../arguments/mesh-options.ts";
import { readInput } from "../arguments/read-input.ts";
import { note, plural, print, printJson } from "../terminal/output.ts";
import { decisionCommand } from "./choice.ts";
import { noteKeptFailures } from "./kept-failures.ts";
import { confirmRerun } from "./rerun.ts";

/** `plexus dlq retry`, `plexus task retry` */
export function dlqRetryCommand(): Command {
  const another = "as a new task with this input: JSON, @file, or - for standard input";
  const again = "run these recorded effects again, or the model of these loops";
  const drop = "run the tasks again whose failures the handler has kept";
  return decisionCommand({
    verb: "retry",
    description: "execute dead letters again, from their first attempt on",
    done: "retried",
    async decide(mesh, id, { input, run, dropFailures = false, ...options }) {
      const plan = run && (await confirmRerun(mesh, [id], run, options.yes === true));
      const kept = input === undefined && (await noteKeptFailures(mesh, [id], dropFailures));
      noteBudgets(
        [await mesh.tasks.deadLetters.get(id).catch(() => undefined)].map((one) => one?.reason),
      );
      const edit = input === undefined ? undefined : await editOf(mesh, id, input, options);
      const task = edit && (await mesh.tasks.deadLetters.retry(id, edit));
      if (!task) await mesh.tasks.retry(id, { run, dropFailures });
      if (options.json)
        printJson({ retried: [id], failed: [], ...(task && { task: task.id }), ...plan, ...kept });
      else print(task ? `retried ${id} as ${task.id}` : `retried ${id}`);
    },
    async beforeAll(mesh, letters, { run, dropFailures = false }) {
      noteBudgets(letters.map(({ error }) => error?.code));
      const ids = letters.map(({ id }) => id);
      const plan = run && (await confirmRerun(mesh, ids, run, true));
      return { ...plan, ...(await noteKeptFailures(mesh, ids, dropFailures)) };
    },
  })
    .addOption(new Option("--input <json>", another).conflicts("all"))
    .addOption(new Option("--run <effects...>", again).conflicts("input"))
    .addOption(new Option("--drop-failures", drop).conflicts("input"));
}

function noteBudgets(reasons: readonly (string | undefined)[]): void {
  const { length } = reasons.filter((one) => one === "BUDGET_EXCEEDED");
  if (length === 0) return;
  note(
    `A budget has ended ${plural(length, "dead letter")}. A retried task runs without a limit on calls. The events that this retry causes in a cascade share one fresh budget of calls, so a loop ends again.`,
  );
}

async function editOf(mesh: Mesh, id: string, typed: string, options: MeshOptions) {
  const { agent, capability, event, about } = await mesh.tasks.deadLetters.get(id);
  if (event || about) return { input: (await readInput(typed)).json }; // no agent publishes a schema for this input
  return prepareCall(mesh, agent, capability, await readInput(typed), options);
}
