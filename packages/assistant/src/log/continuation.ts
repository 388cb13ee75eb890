import type { PromptMessage, TurnStartEntry } from "@plexus/core";
import { firstPart, type Input, type RunningTurn } from "./running-turn.ts";
import { holdsCall } from "./transcript.ts";

/*
 * A call that the user answers is a deferred call whose turn usually ends at once. If its answer is the next thing that happens, the
 * answer's turn continues that turn: a page shows both as one message, and the model reads the value as the call's ordinary result.
 */

/** The last turn's assistant message, with its open questions. An answer to one of them continues that message instead of a new one. */
export interface Continuable {
  /** The id of the last turn. The record is stale if `lastTurn` differs, as after an edit or in an old snapshot. */
  readonly turn: string;
  /** The id of the turn that began the assistant's message, which later turns have continued. */
  readonly message: string;
  readonly questions: readonly string[];
}

/** The fields of a conversation's state that this file uses. */
interface State {
  readonly messages: PromptMessage[];
  readonly questions: readonly { readonly id: string }[];
  readonly waiting: readonly Input[];
  readonly lastTurn?: string;
  continuable?: Continuable;
}

/** Records at the end of a turn whether an answer can continue it. Turns that only ask for approvals are not continued. */
export function noteContinuable(state: State, turn: RunningTurn, hasFailed: boolean): void {
  const { continues } = firstPart(turn);
  const earlier = continues ? (state.continuable?.questions ?? []) : [];
  delete state.continuable;
  const asked = [...turn.earlier, turn].flatMap(({ steps }) =>
    steps.filter((one) => one.type === "question"),
  );
  if (hasFailed || (!continues && !asked.some(({ outputSchema }) => outputSchema))) return;
  const open = new Set([...state.questions, ...state.waiting].map(({ id }) => id));
  const own = asked.filter(({ held }) => !held).map(({ id }) => id);
  const questions = [...earlier, ...own].filter((id) => open.has(id));
  state.continuable = { turn: turn.id, message: continues ?? turn.id, questions };
}

/** Builds the `continues` field of a `turn-start` entry, which is set if the turn's inputs continue the previous assistant message. */
export function continuedBy(
  { continuable, lastTurn }: State,
  inputs: readonly Input[],
): Pick<TurnStartEntry, "continues"> {
  if (continuable === undefined || continuable.turn !== lastTurn) return {};
  const answers = inputs.filter((one) => one.type === "answer");
  const isNext =
    answers.length === inputs.length &&
    answers.some(({ id }) => continuable.questions.includes(id));
  return isNext ? { continues: continuable.message } : {};
}

/** The fields of a turn that continues another. Moves the last step from the history into the turn, if the turn answers one of its calls. */
export function continuationOf(
  { messages }: State,
  { continues }: TurnStartEntry,
  inputs: readonly Input[],
): Pick<RunningTurn, "continues" | "reopened"> {
  if (continues === undefined) return {};
  const last = messages.slice(-1);
  const reopens = inputs.some((one) => one.type === "answer" && holdsCall(last, one.question.call));
  return { continues, ...(reopens && { reopened: messages.splice(-2) }) };
}

/** The first waiting answers, if one command has brought them and one of them is for a call that the user answers or that was postponed. They share a turn. */
export function answeredTogether(waiting: readonly Input[]): Input[] {
  const [first] = waiting;
  if (first?.type !== "answer") return [];
  const together = waiting
    .filter((one) => one.type === "answer")
    .filter(
      ({ command, question }) =>
        command === first.command && question.speaker === first.question.speaker,
    );
  return together.some(({ question }) => question.outputSchema ?? question.owed?.postponed)
    ? together
    : [];
}
