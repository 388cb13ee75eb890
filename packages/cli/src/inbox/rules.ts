import { MeshError, parseAnswer, quote } from "@plexus/core";
import type { Mesh, QuestionRule } from "@plexus/mesh";
import { Command } from "commander";
import { durationArgument, meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { note, oneLine, print, printJson, toLine } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

const MAX_CHECKED = 1_000;
const FROM = "a graph or program; '*': all without a rule of their own";

/** `plexus inbox rule ls|set|rm` */
export function ruleCommand(): Command {
  const list = meshCommand("ls", "list the rules").inspectAction(printRules);
  const set = meshCommand("set", "set a rule, also for open questions; what you do not name stays")
    .argument("<from>", FROM)
    .option("--remind <duration>", "remind so often", durationArgument)
    .option("--expires <duration>", "end a question this long after it was asked", durationArgument)
    .option(
      "--otherwise <answer>",
      "the answer to use when a question expires: yes, no, or JSON that the questions take; without one, runs are canceled",
    )
    .meshAction(
      async (mesh, from: string, options: MeshOptions & QuestionRule & { otherwise?: string }) => {
        const { remind, expires, otherwise: text } = options;
        const old = (await mesh.questions.rules()).find((one) => one.from === from.trim());
        await mesh.questions.setRule({
          from,
          remind: remind ?? old?.remind,
          expires: expires ?? old?.expires,
          otherwise: text === undefined ? old?.otherwise : answerIn(text),
        });
        await printRules(mesh, options);
        await noteUnfit(mesh);
        if (!options.json)
          note(
            "A gateway applies the rules, as does plexus dev. Without one, run: plexus inbox sweep",
          );
      },
    );
  const remove = meshCommand("rm", "remove a rule")
    .argument("<from>", FROM)
    .meshAction(async (mesh, from: string, options: MeshOptions) => {
      if (!(await mesh.questions.removeRule(from)))
        throw new MeshError("INVALID_INPUT", `There is no rule for ${quote(from)}.`);
      await printRules(mesh, options);
    });
  return new Command("rule")
    .description("remind of questions, and expire them")
    .addCommand(list)
    .addCommand(set)
    .addCommand(remove);
}

/** `plexus inbox sweep` */
export function sweepCommand(): Command {
  return meshCommand("sweep", "expire what is overdue, in a mesh without a gateway").meshAction(
    async (mesh, options: MeshOptions, signal: AbortSignal) => {
      const expired = await mesh.questions.sweep({ signal });
      if (options.json) printJson({ expired });
      else print(`Questions that have expired: ${expired}.`);
      await noteUnfit(mesh);
    },
  );
}

/** Parses `--otherwise`. Bare text is refused, because a rule has no schema to tell a text from a typo. */
function answerIn(text: string): unknown {
  if (/^(yes|no)$/i.test(text)) return /^y/i.test(text);
  const answer = parseAnswer(text);
  if (answer !== text) return answer;
  throw new UsageError(
    `--otherwise is yes, no or JSON, not ${quote(text)}. Write a text as '"text"'.`,
  );
}

async function noteUnfit({ questions: inbox }: Mesh): Promise<void> {
  if ((await inbox.rules()).every(({ otherwise }) => otherwise === undefined)) return;
  const { questions } = await inbox.list({ limit: MAX_CHECKED, brief: true });
  for (const [problem, some] of Map.groupBy(questions, (one) => one.ruleProblem)) {
    const more = some.length > 1 ? ` and ${some.length - 1} more` : "";
    if (problem) note(oneLine(`Question ${some[0]!.id}${more} will not expire. ${problem}`));
  }
}

async function printRules(mesh: Mesh, { json }: MeshOptions): Promise<void> {
  const rules = await mesh.questions.rules();
  if (json) return printJson(rules);
  if (rules.length === 0) return print(`The inbox of mesh ${mesh.mesh} has no rules.`);
  printTable(
    ["FROM", "REMIND", "EXPIRES", "OTHERWISE"],
    rules.map(({ from, remind = "-", expires = "-", otherwise }) => [
      oneLine(from),
      String(remind),
      String(expires),
      oneLine(toLine(otherwise)) || "-",
    ]),
  );
}
