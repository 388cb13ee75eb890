import { MeshError } from "@plexus/core";
import type { Question, QuestionFilter } from "@plexus/mesh";
import { Option, type Command } from "commander";
import { countArgument, meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { PLEXUS } from "../terminal/command-name.ts";
import {
  ago,
  escapeControls,
  note,
  oneLine,
  paint,
  print,
  printJson,
  shellWord,
  shorten,
  toLine,
  toText,
  uptime,
} from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";
import { answersOf } from "../workflow/answers.ts";

/** `plexus inbox ls` */
export function listCommand(): Command {
  return meshCommand("ls", "list the questions, the newest first")
    .alias("list")
    .addOption(new Option("--state <state>", "default: open").choices(["open", "closed", "all"]))
    .option("--from <name>", "only those of this graph or program")
    .option("--thread <thread>", "only those of this thread")
    .option("--for <person>", "only those that this person may answer")
    .option("-n, --limit <n>", "so many (default: 100)", countArgument)
    .addHelpText("after", "\nWith --json: one array.")
    .inspectAction(async (mesh, options: MeshOptions & QuestionFilter) => {
      const { questions, next, unread = [], denied } = await mesh.questions.list(options);
      if (denied)
        throw new MeshError("UNAUTHORIZED", `This user may read no questions. ${unread.join(" ")}`);
      if (options.json) printJson(questions);
      else if (questions.length === 0)
        print(
          `No ${options.state === "all" ? "" : `${options.state ?? "open"} `}questions found in mesh ${mesh.mesh}.`,
        );
      else {
        printTable(["ID", "FROM", "ASKED", "STATE", "QUESTION"], questions.map(cells), {
          wrap: ["QUESTION", "STATE"],
        });
        note(`Next: ${PLEXUS} inbox show <id>, ${PLEXUS} inbox answer <id> <answer>`);
      }
      if (next) note("There are more: use --limit.");
      for (const line of unread) note(oneLine(line));
    });
}

/** `plexus inbox show` */
export function showCommand(): Command {
  return meshCommand("show", "show a question, and which answers it takes")
    .argument("<id>", "of the question")
    .inspectAction(async (mesh, id: string, options: MeshOptions) => {
      const question = await mesh.questions.get(id);
      if (options.json) return printJson(question);
      const {
        value,
        from,
        thread,
        task,
        askedAt,
        expiresAt,
        reminders,
        problem,
        schema,
        answer,
        via,
      } = question;
      const facts = {
        from,
        conversation: question.conversation,
        user: question.user,
        thread,
        task,
        asked: ago(askedAt),
        state: describeState(question),
        via,
        expires: expiresAt && `in ${uptime(Math.max(0, expiresAt - Date.now()) / 1_000)}`,
        reminders,
        problem,
        rule: question.ruleProblem,
        takes: answersOf(schema),
        answer: toLine(answer),
        since: describeLater(question),
      };
      print(`${escapeControls(toText(value))}\n`);
      const width = question.conversation === undefined ? 10 : 12;
      for (const [name, fact] of Object.entries(facts))
        if (fact) print(`${paint("dim", name.padEnd(width))} ${oneLine(String(fact))}`);
      showLater(question, print);
    });
}

/** Says how many events have followed the one that has led to a question. */
function describeLater({ laterEvents }: Question): string | undefined {
  if (laterEvents === undefined) return undefined;
  const { count, problem } = laterEvents;
  if (count === undefined) return "later events unknown";
  const events = `${count || "no"} later event${count === 1 ? "" : "s"}`;
  return problem ? `at least ${events}` : events;
}

/** Writes the later events of a question's key, or why they are unknown. */
export function showLater({ laterEvents }: Question, write: (line: string) => void): void {
  const { topic, count, events, problem } = laterEvents ?? {};
  if (problem) write(`\nNot all later events of its key could be checked. ${oneLine(problem)}`);
  if (!count) return;
  const what = `Its key has later events on ${oneLine(topic!)}`;
  if (events === undefined)
    return write(paint("yellow", `\n${what}, which this role may not read.`));
  const which = events.length < count ? ` The last ${events.length} can be shown.` : "";
  write(paint("yellow", `\n${what}.${which}`));
  for (const { id, sequence, storedAt, value } of events) {
    const elsewhere = `See ${PLEXUS} why ${shellWord(`${topic}#${sequence}`)}`;
    write(`  ${paint("dim", `${oneLine(id)}, ${ago(storedAt)}`)}`);
    write(`    ${oneLine(value === undefined ? elsewhere : toLine(value))}`);
  }
}

/** Describes a question's state, with the people involved. */
export function describeState({ state, by, claim, to }: Question): string {
  if (state !== "open") return oneLine(by ? `${state} by ${by}` : state);
  return oneLine(
    claim ? `claimed by ${claim.by}` : to.length > 0 ? `open for ${to.join(", ")}` : state,
  );
}

function cells(question: Question): string[] {
  const { id, from, askedAt, text, laterEvents } = question;
  const isCurrent = laterEvents === undefined || laterEvents.count === 0;
  const later = isCurrent ? [] : [paint("yellow", describeLater(question)!)];
  return [
    paint("bold", id),
    oneLine(from),
    ago(askedAt),
    [describeState(question), ...later].join(", "),
    shorten(oneLine(text), 160),
  ];
}
