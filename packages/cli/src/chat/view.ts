import type { ConversationEvent, EventOf, Job } from "@plexus/assistant";
import { toJson, withoutFiles, type QuestionEntry } from "@plexus/core";
import { dollars } from "../terminal/dollars.ts";
import {
  escapeControls,
  oneLine,
  paint,
  printJson,
  shorten,
  some,
  toLine,
} from "../terminal/output.ts";
import { answersOf } from "../workflow/answers.ts";
import { JobBoard, jobLine } from "./jobs.ts";
import type { Screen } from "./screen.ts";

/** The name that a person types for a question: the end of its id. */
export const shortName = ({ id }: QuestionEntry): string => id.slice(-8);

/** Shows the events of a conversation: the assistant's text on stdout, and all else in a line each on stderr. */
export class View {
  /** The open questions that this view has seen, by id. */
  readonly questions = new Map<string, QuestionEntry>();
  /** The ids of the messages that this command has sent. The person has seen them. */
  readonly sent = new Set<string>();
  readonly jobs = new JobBoard();
  /** The ids of the reports that only relay a background job's question or its outcome. Their turns call no model, so print no cost. */
  readonly #relays = new Set<string>();
  readonly #screen: Screen;
  readonly #json: boolean;
  readonly #asUser: boolean;
  /** Stream only to a terminal. A file cannot retract a piece, so it gets each reply once the reply is complete. */
  readonly #streams = process.stdout.isTTY;

  constructor(screen: Screen, { json, asUser }: { json: boolean; asUser: boolean }) {
    this.#screen = screen;
    this.#json = json;
    this.#asUser = asUser;
  }

  /** Processes earlier events, and shows the questions that they left open. */
  recall(events: readonly ConversationEvent[]): void {
    for (const event of events) this.#track(event, false);
    if (!this.#json) for (const question of this.questions.values()) this.#ask(question);
  }

  show(event: ConversationEvent): void {
    const ended = this.#track(event, true);
    if (this.#json) return printJson(event);
    switch (event.type) {
      case "job":
        return ended && this.#aside(jobLine(ended));
      case "report":
        if (event.relays) this.#relays.add(event.id);
        return event.jobs && this.#aside(oneLine(`The assistant is woken by ${some(event.jobs)}.`));
      case "text":
        return this.#streams ? this.#say(event.text) : undefined;
      case "retract":
        return this.#streams ? this.#aside("(The text above is withdrawn.)") : undefined;
      case "reply":
        return this.#reply(event);
      case "message":
        return this.sent.has(event.id) ? undefined : this.#aside(`> ${oneLine(event.text)}`);
      case "tool-result": {
        const output = shorten(toLine(withoutFiles(toJson(event.output))));
        return this.#aside(
          `← ${oneLine(event.call.name)}${event.failed ? " failed:" : ""} ${output}`,
        );
      }
      case "question":
        return this.#ask(event);
      case "answer": {
        const { approved, by, reason } = event;
        const rest = `${by ? ` by ${by}` : ""}${reason ? `: ${reason}` : ""}`;
        if ("output" in event || "error" in event) return this.#aside(`Answered${oneLine(rest)}`);
        return this.#aside(`${approved ? "Approved" : "Refused"}${oneLine(rest)}`);
      }
      case "turn-start":
        return event.speaker ? this.#aside(`${oneLine(event.speaker)} answers.`) : undefined;
      case "handoff":
        return this.#aside(oneLine(`${event.from} hands the conversation to ${event.to}.`));
      case "turn-end":
        if (event.inputs.some((id) => this.#relays.delete(id))) return undefined;
        if (event.leftOut) this.#aside(oneLine(leftOutLine(event.leftOut)));
        return this.#aside(costLine(event));
      case "rewind":
        return this.#aside("The conversation has gone back to an earlier message.");
      case "deleted":
        return this.#aside(
          `The conversation was ${event.restored ? "restored from a backup" : "deleted"}.`,
        );
      default:
    }
  }

  /** Keeps the summary of the jobs above a terminal's prompt. */
  showStatus(): void {
    this.#screen.setStatus(() => this.jobs.summary());
  }

  /** Prints a tree of jobs. In `jobs`, each parent is followed by its descendants. */
  showJobs(jobs: readonly Job[]): void {
    if (this.#json) return printJson({ jobs });
    this.#screen.note(jobs.map(jobLine).join("\n") || "The conversation has no jobs.");
  }

  /** Returns the job that the event has ended. */
  #track(event: ConversationEvent, isLive: boolean): Job | undefined {
    if (event.type === "question") this.questions.set(event.id, event);
    if (event.type === "answer") this.questions.delete(event.id);
    if (event.type === "deleted") this.questions.clear();
    if (event.type === "job" || event.type === "deleted") this.showStatus();
    return this.jobs.track(event, isLive);
  }

  /** Prints text without control codes, even to a pipe, which often ends at a terminal. Drops CR, since a piece may split a CRLF. */
  #say(text: string): void {
    this.#screen.say(escapeControls(text.replaceAll("\r", "")));
  }

  #aside(line: string): void {
    this.#screen.note(paint("dim", line));
  }

  #reply({ text, toolCalls, finishReason }: EventOf<"reply">): void {
    if (!this.#streams) this.#say(text);
    this.#screen.endLine();
    if (finishReason === "length") this.#aside("(Cut off at the model's limit of tokens.)");
    for (const { name, input } of toolCalls) {
      this.#aside(`→ ${oneLine(name)}(${shorten(toLine(input))})`);
    }
  }

  /** Shows a question with the call's input, because the input is what the person approves. */
  #ask(question: QuestionEntry): void {
    const { call, answerer, from, outputSchema } = question;
    const name = oneLine(shortName(question));
    const how =
      this.#asUser && answerer !== "user"
        ? "Staff answer it in `plexus inbox`."
        : `/approve ${name} or /refuse ${name}`;
    const whose = from === undefined ? "" : ` of ${from}`;
    const what = oneLine(`${call.name}(${JSON.stringify(toJson(call.input))})${whose}`);
    if (outputSchema) {
      const takes = `/answer ${name} <value> takes ${answersOf(outputSchema)}.`;
      return this.#screen.note(`${paint("yellow", `? ${what} waits for an answer.`)} ${takes}`);
    }
    this.#screen.note(`${paint("yellow", `? ${what} waits for approval.`)} ${how}`);
  }
}

function leftOutLine(items: NonNullable<EventOf<"turn-end">["leftOut"]>): string {
  const described = items.map(({ what, name, why, count }) => {
    const item = [count > 1 && `${count} ×`, what, name].filter(Boolean).join(" ");
    return `${item} (${why === "size" ? "too long" : "refused"})`;
  });
  return `The model has not read all of: ${described.join(", ")}.`;
}

function costLine(end: EventOf<"turn-end">): string {
  const { status, inputTokens, outputTokens, costUsd, unpriced, ms } = end;
  const cost = `${inputTokens} tokens in, ${outputTokens} out, cost ${dollars(costUsd, unpriced)}`;
  return `${status === "completed" ? "" : `${status}: `}${cost}, ${(ms / 1_000).toFixed(1)} s`;
}
