import {
  type AskingAssistant,
  type ConversationEntry,
  type QuestionEntry,
  type TurnRequest,
  type Cascade,
} from "@plexus/core";
import { markedNote } from "./notes.ts";
import {
  firstPart,
  requestOf,
  type Input,
  type Postponement,
  type RunningTurn,
} from "./running-turn.ts";
import { withLateness } from "./job-words.ts";
import type { JobsState } from "./jobs.ts";

/* An unattended turn is one that no person waits for. docs/internals/conversation.md explains what follows its failure. */

/** The fields of a conversation's state that this file uses. */
interface State {
  readonly turn?: RunningTurn;
  readonly waiting: readonly Input[];
  readonly caller?: AskingAssistant;
  readonly jobs?: JobsState;
  deadLetters?: string[];
}

/** Bounds the state. A deletion does not find further dead letters, so those keep only the code of their error. */
export const MAX_DEAD_LETTERS = 1_000;

export const POSTPONED = markedNote<Postponement>("postponed");

/** Whether a person, or a caller on a person's behalf, waits for the turn of this input. */
export function isAwaited(input: Input): boolean {
  if (input.type === "carried" || input.request?.unattended) return false;
  if (input.type === "report") return input.jobs === undefined;
  return input.type !== "message" || input.caller?.jobDepth === undefined;
}

/** The inputs that began a turn, and the messages that have steered it. */
export function allInputsOf(turn: RunningTurn): Input[] {
  return [...firstPart(turn).inputs, ...[...turn.earlier, turn].flatMap(({ steered }) => steered)];
}

/** The cascade of each of a turn's inputs. It is undefined for one that no listener has led to. */
export function cascadesOf(turn: RunningTurn): (Cascade | undefined)[] {
  return allInputsOf(turn).map((one) =>
    one.type === "carried" ? undefined : one.request?.chain?.cascade,
  );
}

/** Whether a turn has an input that no person would send again. A regeneration decides for the messages that it takes up. */
export function isUnattended(turn: RunningTurn): boolean {
  const inputs = allInputsOf(turn);
  return inputs[0]?.type === "regenerate" ? !isAwaited(inputs[0]) : !inputs.every(isAwaited);
}

/** Whether a person's message has steered a turn, so that this person waits for its answer. */
export function isWatched(turn: RunningTurn): boolean {
  return [...turn.earlier, turn].some(({ steered }) => steered.some(isAwaited));
}

/** Whether a person would have to wait if this unattended turn did. */
export function blocksPerson({ waiting }: State, turn: RunningTurn): boolean {
  return isUnattended(turn) && [...allInputsOf(turn), ...waiting].some(isAwaited);
}

/** The time until which a conversation has nothing to do, because its turn is postponed. */
export function sleepsUntil(state: State): number | undefined {
  const { turn } = state;
  if (turn?.postponed?.until === undefined) return undefined;
  return turn.ending || blocksPerson(state, turn) ? undefined : turn.postponed.until;
}

/** Whether an input takes up the work of an interrupted turn. */
export const resumes = (input: Input): boolean =>
  input.type !== "carried" && input.request?.resumes !== undefined;
const rankOf = (input: Input) => (isAwaited(input) ? 0 : resumes(input) ? 1 : 2);

/** Orders the waiting inputs. Interrupted work lets persons go first, but keeps its place before later events. */
export function inOrder(waiting: readonly Input[]): readonly Input[] {
  return waiting.some(resumes) ? waiting.toSorted((a, b) => rankOf(a) - rankOf(b)) : waiting;
}

/** Whether the final failure of a turn is a dead letter. In a job's conversation it is the job's result, which the parent reads. */
export function leavesDeadLetter({ caller }: State, turn: RunningTurn): boolean {
  return isUnattended(turn) && caller?.jobDepth === undefined;
}

/** The request of a turn for work that resumes later, when its calls and time may be used up. */
export function lastingRequest(turn: RunningTurn): TurnRequest {
  const { callLimits: _, ...lasting } = requestOf(turn) ?? {};
  return lasting;
}

/** The request of the turn that follows a question's answer. It continues the request that has led to the question. */
export function requestAfter(
  { turn, caller }: State,
  { answerer }: QuestionEntry,
): { request?: TurnRequest } {
  if (turn === undefined) return {};
  const { trace: _, resumes: __, unattended: ___, ...kept } = lastingRequest(turn);
  const staysUnattended = caller
    ? caller.jobDepth !== undefined
    : answerer === "staff" && isUnattended(turn);
  const request: TurnRequest = { ...kept, ...(staysUnattended && { unattended: true }) };
  return Object.keys(request).length > 0 ? { request } : {};
}

/** Applies the part of an entry that concerns postponements and dead letters. */
export function applyUnattended(state: State, entry: ConversationEntry): void {
  const { turn, deadLetters = [] } = state;
  const postponed = POSTPONED.in(entry);
  if (turn && postponed) {
    turn.postponed = postponed;
    delete turn.pausedAt; // the next execution stores no takeover
  }
  if (turn && postponed?.until) delayReminders(state, turn, postponed.until);
  const resumed = "request" in entry && entry.request?.resumes;
  if (resumed) state.deadLetters = deadLetters.filter((one) => one !== resumed);
  const hasFailed = entry.type === "turn-end" && entry.status === "failed";
  if (hasFailed && turn && leavesDeadLetter(state, turn) && deadLetters.length < MAX_DEAD_LETTERS)
    state.deadLetters = [...deadLetters, turn.id];
}

/** Tells the model that the reminders of a postponed turn are late. A prompt that the model has answered must stay as it was. */
function delayReminders({ jobs }: State, { inputs, steps }: RunningTurn, until: number): void {
  const [report] = inputs;
  if (report?.type !== "report" || !report.note || steps.some(({ type }) => type === "reply"))
    return;
  const records = (report.jobs ?? []).flatMap((id) => jobs?.records.get(id) ?? []);
  inputs[0] = { ...report, note: withLateness(report.note, records, until) };
}
