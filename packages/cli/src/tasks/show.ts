import { causeLines, ignoring } from "@plexus/core";
import type { DeadLetterReport, Mesh, TaskStatus } from "@plexus/mesh";
import type { Command } from "commander";
import { printEvent, printHistory } from "../dead-letters/show.ts";
import { haltLine, haltOf } from "../agents/halted.ts";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { PLEXUS } from "../terminal/command-name.ts";
import { NO_LINES, printLines, printStack } from "../terminal/debugging.ts";
import { escapeControls, paint, print, printJson, toText } from "../terminal/output.ts";
import { paintState, question, remark, timing } from "./list.ts";
import { wholeTaskId } from "../arguments/short-id.ts";

const RESULT_TIMEOUT = "10s"; // the task has completed, so its result is already stored

/** `plexus task show` */
export function taskShowCommand(): Command {
  return meshCommand("show", "show a task's status, and its result or why it has none")
    .argument("<task>", "its id, whole or as lists show it")
    .option("--logs", "also what it has logged")
    .addHelpText(
      "after",
      "\nWith --json: one object, with result, deadLetter, stack and logs if there are any.",
    )
    .inspectAction(async (mesh, typed: string, options: MeshOptions & { logs?: true }) => {
      const id = await wholeTaskId(mesh, typed);
      const task = mesh.tasks.get(id);
      const status = await task.status();
      const completed = status.state === "completed";
      const result = completed ? await task.result({ timeout: RESULT_TIMEOUT }) : undefined;
      const deadLetter = status.error === undefined ? undefined : await letterOf(mesh, id);
      const halt = status.endedAt === undefined ? haltOf(mesh, status) : undefined;
      const mayHaveFailed = status.endedAt === undefined && (status.attempt > 1 || status.waitsFor);
      const { stack } = deadLetter ?? (mayHaveFailed ? await mesh.tasks.report(id) : {});
      const logs = options.logs && (await mesh.traces.logs({ task: id }));
      if (options.json) {
        printJson({ ...status, ...(completed ? { result } : {}), deadLetter, halt, stack, logs });
        return;
      }
      show(status, result, deadLetter, stack);
      if (halt) print(`It waits: ${haltLine(halt)}`);
      if (logs) print(`\n${logs.length > 0 ? "log" : NO_LINES}`);
      if (logs) printLines(logs);
    });
}

/** A failed task has no dead letter if it was canceled, or discarded meanwhile. */
function letterOf(mesh: Mesh, id: string): Promise<DeadLetterReport | undefined> {
  return mesh.tasks.deadLetters.get(id).catch(ignoring("NO_TASK"));
}

function show(
  status: TaskStatus,
  result: unknown,
  letter: DeadLetterReport | undefined,
  stack: string | undefined,
): void {
  const { id, agent, capability, state, attempt, instance, client } = status;
  print(`${paint("bold", id)}  ${agent}.${capability}  ${paintState(state)}  ${timing(status)}`);
  print(
    `attempt ${attempt}${instance === undefined ? "" : ` by ${instance}`}, submitted by ${client}`,
  );
  printEvent(status);
  const text = escapeControls(remark(status));
  if (state === "input_required") print(question(status.waitsFor!));
  else if (status.dueAt !== undefined) {
    const reason = text === "" ? "" : `, as it was told ${text}`;
    print(`waits until ${new Date(status.dueAt).toISOString()}${reason}`);
  } else if (text !== "") print(text);
  if (stack) printStack(stack);
  else if (status.error)
    for (const line of causeLines(status.error)) print(`Caused by ${escapeControls(line)}`);
  if (letter) {
    print("");
    printHistory(letter);
    print("");
    if (letter.readable) print(`input ${toText(letter.input)}`);
    print(paint("dim", `It is a dead letter: \`${PLEXUS} dlq retry ${id}\`, or discard.`));
  } else if (state === "completed") print(`result ${toText(result)}`);
}
