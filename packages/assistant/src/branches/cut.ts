import {
  MeshError,
  quote,
  type AnswerEntry,
  type ConversationEntry,
  type PromptMessage,
  type QuestionEntry,
  type RewindEntry,
  type ToolResultEntry,
  type TurnEndEntry,
} from "@plexus/core";
import { decodeEvents, type Recorded } from "@plexus/workflow";
import {
  branchBackwards,
  entriesBackwards,
  type Placed,
  type StoredLog,
} from "../client/backwards.ts";
import { readHostState } from "../files/fold.ts";
import { BRANCH } from "../log/branch.ts";
import { firstPart, idsOf, type Input, type RunningTurn } from "../log/running-turn.ts";
import { apply, type ConversationState } from "../log/state.ts";
import { openingOf, outcomeEffect } from "../log/transcript.ts";
import { FREE } from "../turn/turn-end.ts";

/** A cut point: the log position to which an edit rewinds a conversation, and from which the new branch continues. */
export interface Cut {
  /** The last log position at which no model had read any of the entries that the edit abandons. */
  readonly position: number;
  /** The conversation's state at the cut point, without a running turn and without the waiting messages that the edit abandons. */
  readonly state: ConversationState;
  readonly range: RewindEntry["range"];
  /** The `turn-end` entry of the turn that was running at the cut point. */
  readonly end?: TurnEndEntry;
}

/** Finds a user's message on the current branch. Throws `INVALID_INPUT`. */
export async function findMessage(log: StoredLog, id: string): Promise<Placed> {
  for await (const entry of branchBackwards(log)) {
    const { event } = entry;
    if (event.type === "message" && event.id === id) return entry;
    if (event.type !== "turn-start" || event.turn !== id) continue;
    const text = `${quote(id)} is an answer of the assistant. Name a message of the user.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  throw new MeshError("INVALID_INPUT", `The conversation has no message ${quote(id)}.`);
}

/**
 * Finds the end of a turn, or of the turn that answered a message. If later turns continued that answer, finds the end of the last of them.
 * Returns undefined if that turn is still running. Throws `INVALID_INPUT`.
 */
export async function findAnswer(log: StoredLog, id: string): Promise<Placed | undefined> {
  /** The end of the last turn that continues an answer, by the answer's first turn. */
  const continued = new Map<string, Placed | undefined>();
  let end: Placed | undefined;
  for await (const entry of branchBackwards(log)) {
    const { event } = entry;
    if (event.type === "message" && event.id === id) break;
    if (event.type !== "turn-end" && event.type !== "turn-start") continue;
    if (event.type === "turn-end") end = entry;
    else if (event.continues && !continued.has(event.continues))
      continued.set(event.continues, end);
    if (event.turn === id || event.inputs.includes(id))
      return continued.has(event.turn) ? continued.get(event.turn) : end;
  }
  throw new MeshError("INVALID_INPUT", `The conversation has no answer for ${quote(id)}.`);
}

/**
 * Cuts before a message. If the message arrived during a turn, the work on earlier inputs is kept up to the point where a model read it.
 * @param last the position of the log's last entry
 */
export async function cutBefore(log: StoredLog, message: Placed, last: number): Promise<Cut> {
  const after = message.before;
  const state = await stateAt(log, after);
  const earlier = new Set(idsOf(state.waiting));
  const isLater = (id: string) => !earlier.has(id);
  if (!state.turn && earlier.size === 0)
    return { position: after, state, range: await mergedRange(log, after) };
  const isBeyond = (event: ConversationEntry) =>
    event.type === "turn-start" || event.type === "steer"
      ? event.inputs.some(isLater)
      : event.type === "rewind" || BRANCH.in(event) !== undefined;
  for (let span = 64; ; span *= 4) {
    const entries = await entriesBehind(log, after, Math.min(last, after + span));
    const beyond = entries.findIndex(({ event }) => isBeyond(event));
    if (beyond < 0 && after + span < last) continue;
    const kept = beyond < 0 ? entries : entries.slice(0, beyond);
    const position = kept.at(-1)?.position ?? after;
    const keeps = kept.filter(({ event }) => !isAsking(event)).map((one) => one.position);
    return closed(position, await stateAt(log, position), { after, keeps }, isLater);
  }
}

/** Cuts after an entry, and abandons the messages that were waiting at that point. */
export async function cutBehind(log: StoredLog, position: number): Promise<Cut> {
  const state = await stateAt(log, position);
  const waiting = new Set(state.waiting.filter(isAsking).map(({ id }) => id));
  const after = Math.min(
    position,
    ...[...waiting].flatMap((id) => state.receipts.get(id)?.[0] ?? []),
  );
  const keeps = (await entriesBehind(log, after, position))
    .filter(({ event }) => !isAsking(event) || !waiting.has(event.id))
    .map((one) => one.position);
  return closed(position, state, { after, keeps }, () => true);
}

/** Lists the questions (such as approval requests) that had no outcome yet at the point to which an edit rewinds. */
export function pendingAt({ state }: Cut): QuestionEntry[] {
  const answered = state.waiting.flatMap((one) => (one.type === "answer" ? one.question : []));
  return [...answered, ...state.questions];
}

/** How the questions ended that were open at a cut: their entries after the cut, and the notes that tell the model. */
export interface Outcomes {
  /** The questions that have taken the place of approved ones, because no host could run the call. */
  readonly owed: Recorded<QuestionEntry>[];
  readonly answers: Recorded<AnswerEntry>[];
  readonly results: Recorded<ToolResultEntry>[];
  readonly notes: PromptMessage[];
}

/**
 * Finds how the questions ended that were open at an edit's cut point. Their tool calls stay in the history, so the model has to learn
 * whether they ran. A refusal's reason was written after the cut point, and is left out.
 */
export async function outcomesBehind(log: StoredLog, cut: Cut, last: number): Promise<Outcomes> {
  const pending = new Map(pendingAt(cut).map((one) => [one.id, one]));
  const calls = new Set(pendingAt(cut).map(({ call }) => call.id));
  const later: Placed[] = [];
  for await (const entry of entriesBackwards(log, cut.position, calls.size > 0 ? last : 0)) {
    const { event } = entry;
    if (event.type === "answer" || ("call" in event && calls.has(event.call.id))) later.push(entry);
  }
  const { owed, answers, results }: Omit<Outcomes, "notes"> = {
    owed: [],
    answers: [],
    results: [],
  };
  const steps: ConversationEntry[] = [];
  for (const entry of later.toReversed()) {
    const { event } = entry;
    if (event.type === "question" && event.owed) {
      pending.set(event.id, event);
      owed.push({ ...entry, event });
    } else if (event.type === "answer" && pending.has(event.id)) answers.push({ ...entry, event });
    else if (event.type === "tool-result" && pending.has(event.question ?? "")) {
      results.push({ ...entry, event });
      steps.push({ ...event, effect: outcomeEffect(event.question!) });
    }
  }
  const waiting = cut.state.waiting.filter((one) => one.type === "answer");
  const inputs = [...waiting, ...answers.map(({ event }) => event)].map(
    ({ reason: _reason, guarded: _guarded, ...answer }) =>
      Object.assign(answer, { question: pending.get(answer.id)! }),
  );
  return { owed, answers, results, notes: notesOf(inputs, steps) };
}

/** Converts inputs that get no turn of their own, such as answers to approval requests, into messages for the model's history. */
export function notesOf(all: readonly Input[], steps: ConversationEntry[]): PromptMessage[] {
  // Skip staff's decisions on withheld replies: their message to the model would announce a reply that does not follow.
  const inputs = all.filter(
    (one) => one.type !== "answer" || !("reply" in (one.question.held ?? {})),
  );
  return openingOf({ id: "", startedAt: 0, earlier: [], steered: [], lost: 0, inputs, steps });
}

/** The answer that closes a question for which nobody waits any more. */
export function withdrawn({ id }: QuestionEntry, reason: string): AnswerEntry {
  const command = `withdrawn ${id}`;
  return { type: "answer", id, command, approved: false, reason, ended: "withdrawn" };
}

function isAsking<T extends { readonly type: string }>(
  one: T,
): one is Extract<T, { type: "message" | "regenerate" }> {
  return one.type === "message" || one.type === "regenerate";
}

export async function stateAt(
  { store, thread }: StoredLog,
  upTo: number,
): Promise<ConversationState> {
  if (upTo === 0) return readHostState({ snapshot: undefined, records: [] });
  return readHostState(await store.read(thread, { upTo }));
}

async function entriesBehind({ store, thread }: StoredLog, after: number, upTo: number) {
  if (upTo <= after) return [];
  const { records } = await store.read(thread, { upTo, behind: after + 1 });
  return [...decodeEvents<ConversationEntry>(records)].filter(({ position }) => position > after);
}

/** The range of log positions that an edit abandons. Repeated edits of a message merge ranges, so readers skip all versions at once. */
async function mergedRange(log: StoredLog, after: number): Promise<Cut["range"]> {
  let isRestored = false;
  for await (const { event } of entriesBackwards(log, 0, after)) {
    if (isRestored && event.type === "rewind") return event.range;
    if (isRestored || !BRANCH.in(event)) break;
    isRestored = true;
  }
  return { after, keeps: [] };
}

function closed(
  position: number,
  state: ConversationState,
  range: Cut["range"],
  isAbandoned: (id: string) => boolean,
): Cut {
  state.waiting = state.waiting.filter((one) => !isAsking(one) || !isAbandoned(one.id));
  if (state.turn === undefined) return { position, state, range };
  const end = endOf(state.turn);
  apply(state, { event: end, position, at: 0 }, position);
  return { position, state, range, end };
}

function endOf(turn: RunningTurn): TurnEndEntry {
  const steered = [...turn.earlier, turn].flatMap((part) => part.steered);
  const inputs = idsOf([...firstPart(turn).inputs, ...steered]);
  const empty = { text: "", questions: [], ms: 0, ...FREE };
  return { type: "turn-end", turn: turn.id, inputs, status: "replaced", ...empty };
}
