import { Command } from "@plexus/workflow";
import { oneLine, toText } from "../terminal/output.ts";
import { answerTo, answererIn, answersOf, schemaOf } from "./answers.ts";
import { askLine, canAsk } from "../terminal/question.ts";
import { follow, showResult, type Running } from "./outcome.ts";
import type { OutcomeOptions } from "./outcome-options.ts";
import { SHOWN } from "./progress.ts";

/** Shows a run's progress until it ends or waits, then its result. On a terminal, asks the user the run's open questions. */
export async function settle(running: Running, options: OutcomeOptions): Promise<void> {
  const { executed, signal: detach } = options;
  let { answered = false } = options;
  let result = await follow(running, options);
  for (;;) {
    const question = canAsk(options) ? result.interrupts[0] : undefined;
    if (question === undefined) break;
    const { id, node, value, problem } = question;
    const why =
      problem === undefined || !answered
        ? ""
        : `(not taken: ${oneLine(problem.replaceAll(/\n\s*/g, " "))})\n`;
    const { thread } = result;
    const schema = await schemaOf(id, options);
    const takes = `  takes ${answersOf(schema)}; Enter alone leaves it open`;
    const text = await askLine(
      `${why}${oneLine(node)} asks: ${toText(value)}\n${takes}\n> `,
      options,
    );
    if (text === undefined) break; // the question stays open
    const command = new Command({ resume: answerTo(schema, text), interrupt: id });
    answered = true;
    const answerer = answererIn(options.mesh);
    const progress = executed.graph.stream(command, { thread, answerer, mode: SHOWN, detach });
    result = await follow({ progress, result: progress.result }, options);
  }
  await showResult(result, { ...options, answered });
}
