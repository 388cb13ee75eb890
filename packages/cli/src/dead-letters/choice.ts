import { needing } from "@plexus/core";
import type { BulkAction, FoundTask, Mesh } from "@plexus/mesh";
import type { Command } from "commander";
import { EXIT, UsageError } from "../terminal/exit-codes.ts";
import { meshCommand, inspectMesh } from "../arguments/mesh-options.ts";
import { note, oneLine, print, printJson } from "../terminal/output.ts";
import { wholeTaskId } from "../arguments/short-id.ts";
import { chooseTasks, filterOf, type FilterOptions } from "../arguments/task-filter.ts";
import { notePartial } from "../terminal/partial-list.ts";

interface ChoiceOptions extends FilterOptions {
  readonly all?: true;
  readonly yes?: true;
  readonly cascade?: true;
  readonly input?: string;
  readonly run?: string[];
  readonly dropFailures?: true;
}

/** Defines a command that acts on tasks, such as `retry` or `discard`. */
interface Decision {
  /** The name of the command. */
  readonly verb: BulkAction;
  readonly description: string;
  /** The verb's past tense, such as `retried`. Also the key of the list of ids in the JSON output. */
  readonly done: string;
  /** Applies the action to one task, and prints the result. */
  readonly decide: (mesh: Mesh, id: string, options: ChoiceOptions) => Promise<void>;
  /** Says what a bulk action will do, and returns further fields for the JSON output. It may throw. */
  readonly beforeAll?: (mesh: Mesh, tasks: FoundTask[], options: ChoiceOptions) => Promise<object>;
  /** Says what follows from a bulk action, and returns further fields for the JSON output. */
  readonly afterAll?: (mesh: Mesh, done: readonly string[]) => Promise<object>;
}

/** A command that does something to one task, or with `--all` to those that its filters choose. */
export function decisionCommand(decision: Decision): Command {
  const { verb, description, done } = decision;
  return chooseTasks(meshCommand(verb, description))
    .argument("[task]", "its id, whole or as lists show it")
    .option("--all", "all that match the other options; only counts them without --yes")
    .option("--yes", "yes, really")
    .addHelpText("after", `\nWith --all --json: {"${done}": [ids], "failed": [{"id", "error"}]}.`)
    .action(async (typed: string | undefined, options: ChoiceOptions) => {
      if ((typed === undefined) === (options.all === undefined))
        throw new UsageError("Give the id of a task, or --all.");
      if (!options.all && Object.values(filterOf(options)).some((one) => one !== undefined)) {
        throw new UsageError("--agent, --capability, --state and --search go with --all.");
      }
      await inspectMesh(options, async (mesh, signal) => {
        if (typed === undefined) return decideAll(mesh, decision, options, signal);
        if (options.cascade) return decision.decide(mesh, typed, options); // it may name an event
        return decision.decide(
          mesh,
          await wholeTaskId(mesh, typed).catch(needingTo(verb)),
          options,
        );
      });
    });
}

async function decideAll(
  mesh: Mesh,
  { verb, done, beforeAll, afterAll }: Decision,
  options: ChoiceOptions,
  signal: AbortSignal,
): Promise<void> {
  const tasks = await mesh.tasks
    .eligible(verb, { ...filterOf(options), signal, onPartial: notePartial })
    .catch(needingTo(verb, options.agent));
  const ofEvents = verb === "cancel" ? tasks.filter(({ handles }) => handles) : [];
  for (const name of new Set(ofEvents.map((task) => `${task.agent}.${task.capability}`)))
    note(
      `Only the oldest event of each key of ${name} is a task. To skip the others: plexus topic skip <topic> ${name}`,
    );
  const planned = tasks.length > 0 ? await beforeAll?.(mesh, tasks, options) : {};
  if (tasks.length > 0 && !options.yes) {
    const many = `${tasks.length} ${verb === "cancel" ? "tasks" : "dead letters"}`;
    throw new UsageError(`This would ${verb} ${many}. Add --yes to confirm.`);
  }
  const { done: succeeded, failed } = await mesh.tasks.bulkOn(
    verb,
    tasks,
    { run: options.run, dropFailures: options.dropFailures },
    signal,
  );
  const more = succeeded.length > 0 ? await afterAll?.(mesh, succeeded) : {};
  if (options.json) printJson({ [done]: succeeded, failed, ...planned, ...more });
  else {
    for (const { id, error } of failed) note(`${id}: ${error.code}: ${oneLine(error.message)}`);
    print(`${done} ${succeeded.length}${failed.length === 0 ? "" : `, failed ${failed.length}`}`);
  }
  const refused = failed.every(({ error }) => error.code === "UNAUTHORIZED");
  if (failed.length > 0) process.exitCode = refused ? EXIT.unavailable : EXIT.failed;
}

/** Makes a permission error name the right that the action needs, because finding the tasks needs a lesser right. */
function needingTo(verb: BulkAction, name = "<the agent>"): (error: unknown) => never {
  return needing({ right: verb === "cancel" ? "submits" : "deadLetters", kind: "agent", name });
}
