import {
  attachmentsOf,
  fingerprint,
  type Attachment,
  type AskingAssistant,
  type ConversationEntry,
  type HandoffEntry,
  type MessageContext,
  type MessageEntry,
  type NextSpeaker,
  type OpenQuestion,
  type PromptMessage,
  type StoredThread,
  type Summary,
  type ThreadState,
  type TurnEndEntry,
  type TurnStartEntry,
} from "@plexus/core";
import { decodeEvents, decodeParts, type Recorded } from "@plexus/workflow";
import { applyDefinition, type KnowsDefinitions } from "./definition.ts";
import { applyDetails, type Details } from "./details.ts";
import { BRANCH, WITHHELD, restore, rewindReceipt } from "./branch.ts";
import { applyCopyMark, type Origin } from "./copy.ts";
import { REFUSED_EFFECT, withReductionsOf, type PromptReduction } from "./prompt-reductions.ts";
import { applyJobs, type JobConversations, type JobsState } from "./jobs.ts";
import { colleaguesIn } from "./choice.ts";
import { continuationOf, noteContinuable, type Continuable } from "./continuation.ts";
import { contextIn, contextOfTurn } from "./message-context.ts";
import type { Input, RunningTurn } from "./running-turn.ts";
import { PAUSE, UNANSWERED, applyTakeover } from "./deferred.ts";
import { ERASURES, nextReview, type Erasure } from "./review-time.ts";
import { loadedSkills } from "./skills.ts";
import { admittedText, carriedOver, isNotice, messagesOf, recordOf } from "./transcript.ts";
import { erase } from "./fates.ts";
import { applyUnattended, requestAfter, sleepsUntil } from "./unattended.ts";

/** Deduplication record of an accepted command: the position before its entry, and a digest to detect another command with the same id. */
export type Receipt = readonly [after: number, digest?: unknown, messageAt?: number];

/** A host continues a conversation from this state. It grows with a day's commands, not the log. */
export interface ConversationState extends Pick<KnowsDefinitions, "definitions"> {
  /** The messages of finished turns. `summary` replaces all older messages. Each prompt is built from both. */
  messages: PromptMessage[];
  summary?: Pick<Summary, "text" | "decisions"> & {
    /** The total number of messages that the summary has replaced. */
    readonly covered?: number;
    /** The newest files of the summarized messages. The model still gets these files while they fit into its context. */
    readonly files?: readonly Attachment[];
    /** The names of the skills that the summarized messages have loaded. */
    readonly skills?: readonly string[];
  };
  /** The messages, files and prompt sizes that models have refused in this conversation, so that later prompts avoid them. */
  lessons?: readonly PromptReduction[];
  /** The messages of the last turn, if `messages` lacks their content. `stubs` is the number of placeholders for them in `messages`. */
  [WITHHELD]?: { readonly turn: string; readonly inputs: MessageEntry[]; readonly stubs: number };
  /** The beginning of the first message, until a title is set. Absent if there is no message, so that the conversation does not exist. */
  title?: string;
  /** The conversation's metadata, feedback and other list details. May predate a deletion, so read it with `detailsOf`. */
  details?: Details;
  lastTurn?: string;
  /** The position of the newest message or regeneration. An old snapshot may lack it or have an earlier one. */
  promptedAt?: number;
  /** The last turn's context, for a regeneration without one. In an old snapshot, `turn` may show that it is an earlier turn's. */
  lastContext?: MessageContext & { readonly turn: string };
  /** Set if an answer to one of the last turn's questions would continue that turn's message. */
  continuable?: Continuable;
  /** The position of the last deletion. No reader gets the entries before it. */
  deletedAt?: number;
  /** The number of edits that have rewound the conversation. */
  edits?: number;
  /** Set while an import or a fork has stored only a part of its entries. No turn runs then. */
  copying?: true;
  origin?: Origin;
  /** Set if another assistant uses this conversation to ask this assistant as a tool. */
  caller?: AskingAssistant;
  /** Set while the conversation is handed to another assistant. */
  speaker?: NextSpeaker;
  /**
   * The assistants that may have been called as tools after a hand-off, or through a function in `tools`. A deletion keeps the names, so
   * that a retry of the deletion still finds their conversations.
   */
  colleagues?: string[];
  jobs?: JobsState;
  /** Identifies the job conversations from before the last deletion, so that a retry of the deletion still finds them. */
  deletedJobs?: JobConversations;
  erasures?: readonly Erasure[];
  /** The status of a hand-off lock: the thread on which a speaker runs handed-off turns. A lock's state holds nothing else. */
  seat?: "taken" | "free" | "lost";
  /** The size of the files that the log has stored since the deletion at position `since`, or 0. */
  fileBytes?: { readonly total: number; readonly since: number };
  /** The ids of the failed turns that may have a dead letter, which a deletion removes. */
  deadLetters?: string[];
  turn?: RunningTurn;
  waiting: Input[];
  questions: OpenQuestion[];
  /** The deduplication records by command id, oldest first. */
  receipts: Map<string, Receipt>;
}

/** Maximum number of open questions in one conversation. */
export const MAX_QUESTIONS = 100;
/** Maximum number of files kept beside a summary, so that the state does not grow with the conversation. */
export const MAX_SUMMARY_FILES = 100;
/** The number of recent command ids that a conversation keeps for deduplication. */
const MAX_RECEIPTS = 1_000;
/** How long it keeps the id of a message in any case, as a topic keeps that of an event. */
const MESSAGE_ID_MS = 86_400_000;
const MAX_TITLE = 100;

/** The id of the entry that stops the turn of an input in advance. */
export const stopReceipt = (input: string): string => `stop before ${input}`;

/** Computes the state after the last record, with files in their stored form. A host uses `readHostState`. Throws `BAD_MESSAGE`. */
export function readState({ snapshot, records }: StoredThread): ConversationState {
  const state = snapshot ? (decodeParts(snapshot.parts)[0] as ConversationState) : emptyState();
  let before = snapshot?.position ?? 0;
  for (const recorded of decodeEvents<ConversationEntry>(records)) {
    apply(state, recorded, before);
    before = recorded.position;
  }
  return state;
}

/** The thread state for the mesh: a new owner resumes a `busy` thread, the inbox reads a `waiting` one, and lists omit a `canceled` one. */
export function threadStateOf(state: ConversationState): ThreadState {
  const { title, turn, waiting, questions, seat } = state;
  if (state.copying) return "canceled";
  const until = sleepsUntil(state);
  if (until !== undefined) return { until };
  if (turn !== undefined || waiting.length > 0 || seat === "taken" || state.jobs?.due)
    return "busy";
  if (questions.length > 0 || state.jobs?.open || state.erasures?.length) {
    const review = nextReview(state);
    return review < Infinity ? { until: review } : "waiting";
  }
  return title === undefined ? "canceled" : "over";
}

/** Whether a conversation has a turn to run or to finish, even a postponed one. */
export function isBusy(state: ConversationState): boolean {
  return threadStateOf(state) === "busy" || sleepsUntil(state) !== undefined;
}

/** Whether a deletion of the generations up to `upTo` comes too late: the caller has reused its id, and asked this colleague again. */
export function isReused({ caller }: ConversationState, upTo = Infinity): boolean {
  return (caller?.generation ?? 0) > upTo;
}

/** Hashes a message's content, to distinguish two messages with the same id. */
export function digestOf({
  text,
  attachments = [],
  parts = [],
}: Pick<MessageEntry, "text" | "attachments" | "parts">) {
  return fingerprint([text, attachments, ...parts.filter((one) => "data" in one)]);
}

/** The title that a conversation gets from its first message. */
export function firstTitle({ text }: MessageEntry): string {
  return text.trim().slice(0, MAX_TITLE).toWellFormed();
}

/** Applies an entry to the state. `before` is the position of the previous entry. */
export function apply(
  state: ConversationState,
  { event: entry, position, at }: Recorded<ConversationEntry>,
  before: number,
): void {
  const { turn } = state;
  if (turn && (entry.effect !== undefined || entry.type === "reply")) {
    turn.steps.push(entry);
    if (PAUSE.in(entry)) turn.pausedAt = turn.steps.length;
    else if (!UNANSWERED.in(entry)) turn.lost = 0; // each execution pays for its embeddings again
    const isProgress = entry.effect !== undefined && !PAUSE.in(entry) && !UNANSWERED.in(entry);
    if (turn.postponed && isProgress) turn.postponed = { ...turn.postponed, hasProgressed: true };
  }
  applyDefinition(state, entry);
  applyUnattended(state, entry);
  const command = applyDetails(state, entry, position);
  if (command !== undefined) receive(state, command, [before], at);
  applyJobs(state, { event: entry, position, at }, before);
  if (entry.type === "message" || entry.type === "regenerate") state.promptedAt = position;
  switch (entry.type) {
    case "message":
      receive(state, entry.id, [before, digestOf(entry), at], at);
      state.title ??= firstTitle(entry);
      state.waiting.push(entry);
      if (entry.caller) state.caller = entry.caller;
      if (turn && entry.whileBusy === "replace") turn.ending ??= "replaced";
      return;
    case "withdrawal":
      take(state.waiting, entry.inputs);
      return;
    case "report":
    case "regenerate":
      receive(state, entry.id, [before], at);
      // Resumed work has its own turn's context, even an empty one, and never that of a person who has written since.
      state.waiting.push(entry.request?.resumes ? entry : { ...lastContextOf(state), ...entry });
      return;
    case "answer": {
      const [question] = take(state.questions, [entry.id]);
      receive(state, entry.id, [before, entry.command], at);
      // A question relayed from another assistant queues no turn here: that assistant's report starts the turn later.
      if (!question || question.through) return;
      const { request } = question;
      state.waiting.push({
        ...(request && { request }),
        ...contextIn(question),
        ...entry,
        question,
      });
      return;
    }
    case "stop":
      receive(state, entry.id, [before], at);
      if (turn) turn.ending ??= "stopped";
      return;
    case "takeover":
      if (turn && !turn.speaker) applyTakeover(turn);
      if (turn && entry.lost) turn.lost++;
      if (turn?.lost && entry.excused) turn.lost--;
      return;
    case "attempt":
      addColleagues(state, entry.colleagues);
      if (turn && (turn.attempt ?? entry.number) !== entry.number) applyTakeover(turn);
      if (turn) turn.attempt = entry.number;
      if (turn && entry.lost) turn.lost++;
      return;
    case "rewind":
      // Drop the message's deduplication record, because an edit may send the new text under the same id.
      state.receipts.delete(entry.id);
      return receive(state, rewindReceipt(entry.id), [before], at);
    case "note":
      applyCopyMark(state, entry);
      if (entry.mark === "erasures") state.erasures = ERASURES.in(entry)!;
      if (entry.mark === "branch") restore(state, BRANCH.in(entry)!);
      if (colleaguesIn(entry).length > 0) addColleagues(state, colleaguesIn(entry));
      return;
    case "seat":
      state.seat = entry.is;
      return;
    case "handoff":
      return handOff(state, entry);
    case "turn-start":
      return begin(state, entry, at);
    case "steer":
      turn?.steered.push(...(take(state.waiting, entry.inputs) as MessageEntry[]));
      return;
    case "question": {
      // A postponed call brings the request and the context of its own turn, which has ended.
      const isOwn = turn && !entry.owed?.postponed;
      const inherited = isOwn && { ...requestAfter(state, entry), ...contextOfTurn(turn) };
      state.questions.push({ ...entry, ...inherited, askedAt: at, position });
      return;
    }
    case "turn-end":
      return end(state, entry);
    case "deleted":
      erase(state);
      Object.assign(state, emptyState(), { deletedAt: position });
      if (entry.colleagues) state.colleagues = [...entry.colleagues];
      receive(state, entry.id, [before], at);
      return;
    default:
  }
}

function emptyState(): ConversationState {
  return { messages: [], waiting: [], questions: [], receipts: new Map() };
}

/** The context of the turn that has ended last. */
export function lastContextOf({ lastContext, lastTurn }: ConversationState): MessageContext {
  return lastContext?.turn === lastTurn ? contextIn(lastContext) : {};
}

function addColleagues(state: ConversationState, names: readonly string[]): void {
  state.colleagues = [...new Set([...(state.colleagues ?? []), ...names])];
}

function receive({ receipts }: ConversationState, id: string, receipt: Receipt, at: number): void {
  for (const [old, [, , messageAt = -Infinity]] of receipts.set(id, receipt)) {
    if (receipts.size <= MAX_RECEIPTS || at - messageAt <= MESSAGE_ID_MS) return;
    receipts.delete(old);
  }
}

function begin(state: ConversationState, entry: TurnStartEntry, startedAt: number): void {
  const inputs = take(state.waiting, entry.inputs);
  for (const one of entry.inputs) state.receipts.delete(stopReceipt(one)); // an edit may reuse the id
  const { turn: id, speaker, keyedByCall } = entry;
  const fresh = {
    earlier: [],
    steered: [],
    steps: [],
    lost: 0,
    ...(keyedByCall && { keyedByCall }),
    ...continuationOf(state, entry, inputs),
  };
  const withheld = state[WITHHELD];
  delete state[WITHHELD];
  const retried = entry.retries ? withheld : undefined;
  if (retried) inputs.splice(1, 0, ...retried.inputs);
  state.turn = { id, startedAt, ...(speaker && { speaker }), inputs, ...fresh };
  if (retried) state.messages.length -= retried.stubs;
  // Keep tool calls and their results, so that a regenerated answer does not run the tools again.
  const last = state.messages.at(-1);
  if (entry.regenerates && !retried && last?.role === "assistant") state.messages.pop();
}

/** Applies a hand-off. The next assistant begins with no recorded steps, so its effect names cannot collide with earlier ones. */
function handOff(state: ConversationState, { to, back, guards }: HandoffEntry): void {
  const { turn } = state;
  if (turn === undefined) return;
  if (back) delete state.speaker;
  else state.speaker = { assistant: to, guards };
  const { id, startedAt, ending } = turn;
  state.turn = {
    id,
    startedAt,
    ...(!back && { speaker: to }),
    ...(ending && { ending }),
    earlier: [...turn.earlier, { ...turn, earlier: [] }],
    inputs: carriedOver(turn, guards),
    steered: [],
    steps: [],
    lost: 0,
  };
  if (!guards) return;
  state.waiting = state.waiting.map((one) => (one.type === "message" ? guarded(one) : one));
}

function guarded(message: MessageEntry): MessageEntry {
  return { ...message, guarded: true };
}

function end(state: ConversationState, { summary, error }: TurnEndEntry): void {
  const { turn, messages } = state;
  if (turn === undefined) return;
  delete state.turn;
  state.lastTurn = turn.id;
  noteContinuable(state, turn, error !== undefined);
  const context = contextOfTurn(turn);
  if (Object.keys(context).length > 0) state.lastContext = { ...context, turn: turn.id };
  else delete state.lastContext;
  const lessons = withReductionsOf(turn, error !== undefined, state.lessons);
  if (lessons.length > 0) state.lessons = lessons;
  const isDropped = isRefusal(error) && wasDroppedWhenRefused(turn);
  const added = isDropped ? beforeHandoff(turn) : messagesOf(turn);
  const inputs = turn.inputs.filter((one) => one.type === "message");
  if (inputs.length > 0 && (isDropped || wasWithheld(turn))) {
    const isPlain = turn.earlier.length === 0 && !summary;
    state[WITHHELD] = { turn: turn.id, inputs, stubs: isPlain ? added.length : 0 };
  }
  for (const message of added) messages.push(message);
  if (summary === undefined || isDropped) return;
  const { covered = 0, files: older = [] } = state.summary ?? {};
  const replaced = messages.splice(0, summary.covers);
  const files = [...older, ...replaced.flatMap(attachmentsOf)].slice(-MAX_SUMMARY_FILES);
  const skills = loadedSkills(replaced, state.summary?.skills);
  state.summary = {
    text: summary.text,
    decisions: summary.decisions,
    covered: covered + replaced.length,
    ...(files.length > 0 && { files }),
    ...(skills.length > 0 && { skills }),
  };
}

/** A refused turn that is stored without `REFUSED_EFFECT` stays out of the history, because the stored summaries count messages without it. */
function wasDroppedWhenRefused(turn: RunningTurn): boolean {
  return turn.steps.every(({ type }) => type === "note") && !recordOf(turn, REFUSED_EFFECT);
}

/** The messages that stay in the history when a refused turn is dropped: those from before the turn's last hand-off. */
function beforeHandoff(turn: RunningTurn): PromptMessage[] {
  const inputs = turn.inputs.map((one) => (one.type === "message" ? guarded(one) : one));
  return turn.earlier.length === 0 ? [] : messagesOf({ ...turn, inputs, steps: [] });
}

/** Whether checks have let none of a turn's messages pass, and have asked nobody about them. */
function wasWithheld(turn: RunningTurn): boolean {
  const isWithheld = (one: Input) =>
    one.type === "regenerate" || (one.type === "message" && admittedText(one, turn) === undefined);
  const isQuiet = turn.steps.every((one) => one.type === "note" || isNotice(one));
  return isQuiet && turn.inputs.every(isWithheld);
}

/** Whether the request itself was rejected: as invalid, for a file that the model cannot read, or by the provider's content filter. */
function isRefusal(error: TurnEndEntry["error"]): boolean {
  const { kind } = Object(error?.details) as { kind?: unknown };
  return error?.code === "INVALID_INPUT" || kind === "unsupported" || kind === "refused";
}

/** Removes the items of these ids from a list, and returns them. */
function take<T extends { readonly id: string }>(list: T[], ids: readonly string[]): T[] {
  return ids.flatMap((id) => {
    const at = list.findIndex((one) => one.id === id);
    return at < 0 ? [] : list.splice(at, 1);
  });
}
