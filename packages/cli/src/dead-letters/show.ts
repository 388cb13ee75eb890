import type { DeadLetterReport } from "@plexus/mesh";
import type { Command } from "commander";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { escapeControls, oneLine, paint, print, printJson, toText } from "../terminal/output.ts";
import { printStack } from "../terminal/debugging.ts";
import { printTable } from "../terminal/table.ts";
import { wholeTaskId } from "../arguments/short-id.ts";

/** `plexus dlq show` */
export function dlqShowCommand(): Command {
  return meshCommand("show", "show a dead letter with its history, its stack and its input")
    .argument("<task>", "its id, whole or as lists show it")
    .addHelpText("after", "\nWith --json: one object; data is the queued message in base64.")
    .inspectAction(async (mesh, id: string, options: MeshOptions) => {
      const letter = await mesh.tasks.deadLetters.get(await wholeTaskId(mesh, id));
      if (options.json) printJson(letter);
      else show(letter);
    });
}

function show(letter: DeadLetterReport): void {
  const { agent, capability, priority, tenant, submittedAt, client, event } = letter;
  print(
    `${paint("bold", letter.id)}  ${agent}.${capability}  priority ${priority}, tenant ${tenant}`,
  );
  print(`${paint("red", letter.reason)}: ${escapeControls(letter.message)}`);
  if (event) {
    const { sequence, topic, subscription, storedAt } = event;
    print(
      escapeControls(
        `event ${sequence} of topic ${topic}, stored ${new Date(storedAt).toISOString()}, given up by ${subscription}`,
      ),
    );
  } else if (letter.about !== undefined) print(escapeControls(letter.about));
  else if (submittedAt !== undefined) {
    print(`submitted ${new Date(submittedAt).toISOString()} by ${client ?? "an unknown client"}`);
  }
  printEvent(letter);
  print("");
  printHistory(letter);
  printStack(letter.stack);
  print("");
  if (letter.readable) print(`input ${toText(letter.input)}`);
  else if (event) print(`bytes ${escapeControls(Buffer.from(letter.data).toString())}`);
  else print(`The input cannot be read: ${letter.data.length} bytes.`);
}

/** Prints the event that a listener's task handles. */
export function printEvent({ handles }: Pick<DeadLetterReport, "handles">): void {
  if (handles === undefined) return;
  const { id, key, sequence, ids = [id] } = handles;
  const more = ids.length > 1 ? `, and ${ids.length - 1} more` : "";
  print(oneLine(`event ${id}, key ${key}, sequence ${sequence}${more}`));
}

/** Prints the attempts that a dead letter remembers. */
export function printHistory({ history }: DeadLetterReport): void {
  const rows = history.map(({ attempt, at, instance, code, message, postponed }) => [
    String(attempt),
    new Date(at).toISOString(),
    instance,
    paint("red", code),
    `${oneLine(message)}${postponed === undefined ? "" : ` (put off ${postponed} ×)`}`,
  ]);
  printTable(["ATTEMPT", "ENDED", "INSTANCE", "ERROR", "MESSAGE"], rows, { wrap: ["MESSAGE"] });
}
