import type { ConversationEvent, EventOf } from "@plexus/assistant";
import { fromWireError, toJson, type QuestionEntry } from "@plexus/core";
import { disclosed, publicError, type PublicError } from "../base/errors.ts";

/** A message to an assistant, seen as a task. It covers the message's turn, and the later turns that handle its approvals. */
export interface AssistantTaskView {
  readonly id: string;
  readonly conversation: string;
  readonly state: "submitted" | "working" | "input_required" | "completed" | "failed" | "canceled";
  /** When the task entered this state, in milliseconds since the epoch. */
  readonly since: number;
  /** All replies so far, including the reply being written. The text shrinks when the assistant retracts some of it. */
  readonly text: string;
  /** The structured output of an assistant that has an output schema. Set once the task has completed. */
  readonly output?: unknown;
  /** The tool calls that wait for approval. Calls that the user may approve come first. */
  readonly questions: readonly QuestionEntry[];
  readonly error?: PublicError;
}

const ENDS = new Set<AssistantTaskView["state"]>(["completed", "failed", "canceled"]);

export function hasEnded({ state }: AssistantTaskView): boolean {
  return ENDS.has(state);
}

/** Whether the task has ended or waits for a person. */
export function isEndedOrWaiting(view: AssistantTaskView): boolean {
  return hasEnded(view) || view.state === "input_required";
}

/** Phrases a question as text for the user. */
export function questionText({ id, call, answerer, outputSchema }: QuestionEntry): string {
  if (call.id === id && call.name === "check") return "Staff have to check this first.";
  const what = `${call.name} with ${JSON.stringify(toJson(call.input) ?? null)}`;
  if (outputSchema) return `What is your answer to ${what}?`;
  return answerer === "user" ? `Do you approve ${what}?` : `Staff have to approve ${what}.`;
}

/** Builds the view of a task from the conversation events that follow its message. */
export class AssistantTaskFold {
  view: AssistantTaskView;
  /** The id of the conversation's running turn, if that turn works on this task's message. */
  turn: string | undefined;
  /** The ids of all the task's questions, including closed questions. */
  readonly asked: string[] = [];
  /** The output schemas of the questions that expect a value, by question id. */
  readonly schemas = new Map<string, QuestionEntry["outputSchema"]>();
  /** The ids of the task's message and of its answers to questions, as long as no turn has started on them. */
  readonly #waiting: Set<string>;
  #said = "";
  #draft = "";

  constructor(id: string, conversation: string, message: EventOf<"message">) {
    this.view = {
      id,
      conversation,
      state: "submitted",
      since: message.at,
      text: "",
      questions: [],
    };
    this.#waiting = new Set([message.id]);
  }

  take(event: ConversationEvent): void {
    if (hasEnded(this.view)) return;
    const { questions } = this.view;
    if (event.type === "turn-start" || event.type === "steer") {
      if (!this.#consumeInputs(event.inputs)) return;
      this.turn = event.turn;
      this.#become("working", event);
    } else if (event.type === "answer" && questions.some(({ id }) => id === event.id)) {
      this.#waiting.add(event.id);
      const left = { questions: questions.filter(({ id }) => id !== event.id) };
      this.#become(event.ended === "withdrawn" ? "canceled" : "working", event, left);
    } else if (event.type === "deleted") this.#become("canceled", event, { questions: [] });
    else if (event.type === "withdrawal") {
      if (this.#consumeInputs(event.inputs)) this.#become("canceled", event);
    } else if (this.turn !== undefined) this.#takeOwn(event);
  }

  /** Discards the partial reply, for a reader that resumes at a stored entry and so receives the whole draft again. */
  dropDraft(): void {
    this.#write("");
  }

  #takeOwn(event: ConversationEvent): void {
    if (event.type === "text") this.#write(this.#draft + event.text);
    else if (event.type === "retract") this.#write("");
    else if (event.type === "reply") {
      this.#write(event.text);
      [this.#said, this.#draft] = [this.view.text, ""];
    } else if (event.type === "question") {
      this.asked.push(event.id);
      this.schemas.set(event.id, event.outputSchema);
      const questions = [...this.view.questions, event].toSorted(
        (a, b) => Number(b.answerer === "user") - Number(a.answerer === "user"),
      );
      this.view = { ...this.view, questions };
    } else if (event.type === "turn-end") this.#endTurn(event);
  }

  #endTurn(end: EventOf<"turn-end">): void {
    const { status, error, output } = end;
    this.turn = undefined;
    if (error) this.#become("failed", end, { error: publicError(disclosed(fromWireError(error))) });
    else if (status !== "completed") this.#become("canceled", end);
    else if (this.#waiting.size > 0) this.#become("working", end);
    else if (this.view.questions.length > 0) this.#become("input_required", end);
    else this.#become("completed", end, output === undefined ? {} : { output: toJson(output) });
  }

  #consumeInputs(inputs: readonly string[]): boolean {
    return inputs.filter((id) => this.#waiting.delete(id)).length > 0;
  }

  #write(draft: string): void {
    this.#draft = draft;
    const text = this.#said && draft ? `${this.#said}\n\n${draft}` : this.#said || draft;
    this.view = { ...this.view, text };
  }

  #become(
    state: AssistantTaskView["state"],
    { at }: ConversationEvent,
    more?: Partial<AssistantTaskView>,
  ): void {
    this.view = { ...this.view, ...more, ...(state !== this.view.state && { state, since: at }) };
  }
}
