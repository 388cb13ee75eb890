import { isMeshError, withFacts } from "@plexus/core";
import type { RunResult, StateSnapshot } from "@plexus/workflow";
import { EXIT } from "../terminal/exit-codes.ts";
import { isOfRun } from "../terminal/failure.ts";
import { fired } from "../terminal/interrupt.ts";
import { note, oneLine, paint, print, printJson, toLine, toText } from "../terminal/output.ts";
import { finalState } from "./final-state.ts";
import type { OutcomeOptions } from "./outcome-options.ts";
import { showProgress, type Progress } from "./progress.ts";
import type { NextCommand } from "./target.ts";
import { answersOf } from "./answers.ts";

const OF_WAITING = ["TIMEOUT", "NO_AGENT", "AGENT_LOST"] as const;

/** A run in progress, with its progress stream if this command has one. */
export interface Running {
  readonly progress?: Progress;
  readonly result: Promise<RunResult<unknown>>;
}

/** Shows a run's progress until it ends or waits. Rejects with the run's error, to which it adds hints for the next step. */
export async function follow(
  { progress, result }: Running,
  options: OutcomeOptions,
): Promise<RunResult<unknown>> {
  const { signal, next, json } = options;
  const told = progress && showProgress(progress, options);
  told?.catch(() => undefined); // the run's result reports the same failure
  try {
    const rested = await Promise.race([result, fired(signal)]);
    if (rested === undefined) throw signal.reason;
    await told;
    return rested;
  } catch (error) {
    result.catch(() => undefined);
    if (json) throw error;
    if (signal.aborted) {
      note(await finalState(options));
      throw error;
    }
    await told?.catch(() => undefined);
    if (isOfWaiting(error)) throw withFacts(error, { hints: [await finalState(options)] });
    if (!hasFailed(error)) throw error;
    throw withFacts(error, { hints: [`Try it again from there: \`${next("resume")}\`.`] });
  }
}

/** Prints the result of a run, and sets the exit code. */
export async function showResult(
  result: RunResult<unknown>,
  { executed, answered = false, json, next }: OutcomeOptions,
): Promise<void> {
  const { thread, status, output } = result;
  if (status === "waiting") process.exitCode = EXIT.waiting;
  if (json) printJson({ result });
  else if (status === "completed") print(toText(output));
  else {
    const state = await executed.graph.getState(thread);
    for (const line of openWaits(state, next, answered)) print(line);
  }
}

/**
 * Lists the questions, events and breakpoints that a run waits for, each with the command that resumes the run.
 * @param answered whether to say why the last answer was refused
 */
export function openWaits(
  {
    interrupts,
    answerSchemas,
    waits,
    paused = [],
  }: Pick<StateSnapshot, "interrupts" | "answerSchemas" | "waits" | "paused">,
  next: NextCommand,
  answered: boolean,
): string[] {
  const questions = interrupts.flatMap(({ id, node, value, problem, until }) => {
    const which = ["--interrupt", id]; // without the id, running the command twice would answer the next question too
    return [
      `${paint("bold", oneLine(node))} asks: ${typeof value === "string" ? oneLine(value) : toLine(value)}`,
      ...(problem === undefined || !answered
        ? []
        : [`  not taken: ${oneLine(problem.replaceAll(/\n\s*/g, " "))}`]),
      `  takes ${answersOf(answerSchemas?.[id])}`,
      ...(until === undefined ? [] : [`  open until ${new Date(until).toISOString()}`]),
      `  ${next("resume", ...which, "--answer", "<answer>")}`,
    ];
  });
  const others = waits.flatMap(({ node, event, until, deadline = until }) => {
    const end = deadline === undefined ? "" : `until ${new Date(deadline).toISOString()}`;
    const what = event === undefined ? end : `for event ${oneLine(event)} ${end}`.trimEnd();
    return [
      `${paint("bold", oneLine(node))} waits ${what}`,
      ...(event === undefined
        ? []
        : [`  ${next("resume", "--signal", `${oneLine(event)}=<json>`)}`]),
    ];
  });
  const nodes = paused.map(oneLine).join(", ");
  const kept =
    nodes === "" ? [] : [`${paint("bold", nodes)}: at a breakpoint`, `  ${next("resume")}`];
  return [...questions, ...others, ...kept];
}

/** Whether the error is a failure of the run itself, as opposed to a failure while waiting for the run. */
function hasFailed(error: unknown): boolean {
  return isMeshError(error) && error.code !== "CANCELED" && isOfRun(error);
}

/** Whether the waiting for a run has failed, and not the run. */
function isOfWaiting(error: unknown): boolean {
  return isMeshError(error) && !isOfRun(error) && OF_WAITING.some((code) => error.code === code);
}
