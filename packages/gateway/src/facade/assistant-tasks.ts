import { hash, randomUUID } from "node:crypto";
import {
  customerConversation,
  customerConversations,
  type Conversation,
  type ConversationEvent,
  type EventOf,
  type HistoryPage,
  type OutputAnswer,
} from "@plexus/assistant";
import {
  MeshError,
  ignoring,
  quote,
  type ApprovalAnswer,
  type Attachment,
  type QuestionEntry,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Disclosed } from "../base/errors.ts";
import type { AssistantRequest } from "./assistants.ts";
import { AssistantTaskFold, hasEnded, type AssistantTaskView } from "./assistant-task-view.ts";
import { revocation } from "./authorizer.ts";
import { readUntil, type Signals } from "./watch-until.ts";

/** A task id holds the message's position, a digest of its id, and the conversation: all that any gateway needs to find it. */
const TASK_ID = /^chat-([1-9]\d{0,14})-[\da-f]{8}-([\w-]{2,800})$/;
/** How many conversations one page of a list reads. */
const CONVERSATIONS = 10;
const MAX_KEY = 128;

/** A message for an assistant. */
interface UserMessage {
  readonly text: string;
  readonly attachments?: readonly Attachment[];
  /** The conversation to continue. Default: a new conversation, whose id is derived from `key`. */
  readonly conversation?: string | undefined;
  /** An idempotency key. Messages with the same key in one conversation count as one message. */
  readonly key?: string | undefined;
}

/** The filter and the page for listing an assistant's tasks. */
interface TaskQuery {
  readonly limit: number;
  readonly cursor: string | undefined;
  readonly conversation: string | undefined;
  readonly signal: AbortSignal;
}

export function isAssistantTaskId(id: unknown): id is string {
  return typeof id === "string" && TASK_ID.test(id);
}

const digest = (text: string): string => hash("sha256", text).slice(0, 32);
const shortened = (key: string): string => (key.length <= MAX_KEY ? key : digest(key));
const isMessage = (event: ConversationEvent) => event.type === "message";

function idOf({ address }: Conversation, { position, id }: EventOf<"message">): string {
  return `chat-${position}-${digest(id).slice(0, 8)}-${Buffer.from(address.id).toString("base64url")}`;
}

/** The messages of one caller to one assistant, as tasks. Nothing is stored but the conversations. */
export class AssistantTasks {
  readonly #mesh: Mesh;
  readonly #admitted: AssistantRequest;

  constructor(mesh: Mesh, admitted: AssistantRequest) {
    this.#mesh = mesh;
    this.#admitted = admitted;
  }

  /** Sends a message, and resolves when it is stored. Rejects with `CONFLICT` if a different message had the same key. */
  async send(said: UserMessage, signal?: AbortSignal): Promise<AssistantTask> {
    const { text, attachments, key = randomUUID() } = said;
    const chat = this.#chat(said.conversation ?? digest(key));
    const id = shortened(key);
    const turn = this.#admitted.within(() =>
      chat.send(text, { id, attachments, signal, awaitsJobs: true }),
    );
    const page = await chat.storedAfter(await turn.accepted);
    const message = page.events.filter(isMessage).find((one) => one.id === id);
    if (message) return new AssistantTask(chat, this.#admitted, message, page);
    throw new Disclosed("CANCELED", "The conversation was deleted.");
  }

  /** Reads a task, which needs no running host. Rejects with `NO_TASK`. */
  async get(id: string): Promise<AssistantTask> {
    const [, position, encoded = ""] = TASK_ID.exec(id) ?? [];
    const name = Buffer.from(encoded, "base64url").toString();
    if (position !== undefined && name.length <= 200) {
      const chat = this.#chat(name);
      const page = await chat.storedAfter(String(Number(position) - 1));
      const message = page.events.find(isMessage);
      if (message && idOf(chat, message) === id)
        return new AssistantTask(chat, this.#admitted, message, page);
    }
    throw new MeshError("NO_TASK", `You have no task ${quote(id)}.`);
  }

  /** Lists tasks by conversation, most recently used conversation first, and newest task first. A page may be short. */
  async list(wanted: TaskQuery): Promise<{ views: AssistantTaskView[]; next: string | undefined }> {
    const [from, last] = placeIn(wanted.cursor);
    const { assistant, owner } = this.#admitted;
    const { conversations, next } =
      wanted.conversation === undefined
        ? await customerConversations(this.#mesh, assistant, {
            ...owner,
            limit: CONVERSATIONS,
            cursor: from || undefined,
            signal: wanted.signal,
          })
        : { conversations: [{ id: wanted.conversation }], next: undefined };
    const views: AssistantTaskView[] = [];
    let isBehind = last === "";
    for (const { id } of conversations) {
      wanted.signal.throwIfAborted();
      const chat = this.#chat(id);
      const page = await chat.storedAfter("0");
      for (const message of page.events.filter(isMessage).toReversed()) {
        if (views.length === wanted.limit) return { views, next: cursorOf(from, views.at(-1)!.id) };
        if (isBehind) views.push(new AssistantTask(chat, this.#admitted, message, page).view);
        else isBehind = idOf(chat, message) === last;
      }
    }
    return { views, next: next && cursorOf(next, "") };
  }

  #chat(id: string): Conversation {
    return customerConversation(this.#mesh, this.#admitted.assistant, id, this.#admitted.owner);
  }
}

/** Encodes a cursor: a page of conversations, and the task in that page after which the list continues. */
function cursorOf(conversations: string, task: string): string {
  return Buffer.from(`${task} ${conversations}`).toString("base64url");
}

function placeIn(cursor = cursorOf("", "")): [conversations: string, task: string] {
  const [, task, conversations] =
    /^(chat-\S+|) (.*)$/s.exec(Buffer.from(cursor, "base64url").toString()) ?? [];
  if (task !== undefined) return [conversations!, task];
  throw new MeshError("INVALID_INPUT", `${quote(cursor)} names no page of your tasks.`);
}

/** One message to an assistant and the turns that follow from it, as a task. Its state is built from the events read so far. */
export class AssistantTask {
  readonly #chat: Conversation;
  readonly #admitted: AssistantRequest;
  readonly #message: string;
  readonly #fold: AssistantTaskFold;
  #position: string;

  constructor(
    chat: Conversation,
    admitted: AssistantRequest,
    message: EventOf<"message">,
    page: HistoryPage,
  ) {
    this.#chat = chat;
    this.#admitted = admitted;
    this.#message = message.id;
    this.#fold = new AssistantTaskFold(idOf(chat, message), chat.address.id, message);
    for (const event of page.events.slice(page.events.indexOf(message) + 1)) this.#fold.take(event);
    this.#position = page.position;
  }

  get view(): AssistantTaskView {
    return this.#fold.view;
  }

  /** Yields the current view, then each change until the task ends. Returns without an error on a signal or after `ms`. */
  async *watch(signals: Signals, ms?: number): AsyncGenerator<AssistantTaskView, void> {
    yield this.view;
    if (hasEnded(this.view)) return;
    const events = (signal: AbortSignal) => this.#chat.follow({ after: this.#position, signal });
    for await (const event of readUntil(events, signals, ms)) {
      const before = this.view;
      this.#fold.take(event);
      this.#position = event.position;
      if (this.view === before) continue;
      if (this.view.state !== before.state && (await this.#admitted.isRevoked()))
        throw revocation();
      yield this.view;
      if (hasEnded(this.view)) return;
    }
  }

  /**
   * Answers a question as the user, by default the first. Answers with equal keys count once. Rejects with `UNAUTHORIZED` if only staff
   * may answer, and with `CONFLICT` if the question is not open.
   */
  async answer(
    answer: ApprovalAnswer | OutputAnswer,
    which: { question?: string | undefined; key?: string },
  ): Promise<void> {
    const { asked, view } = this.#fold;
    const meant = this.#questionToAnswer(which.question);
    const isLeftOver = hasEnded(view) && view.questions.some(({ id }) => id === meant);
    if (!asked.includes(meant) || isLeftOver) {
      const text = `Task ${this.view.id} does not wait for this answer.`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    const id = which.key && `answer-${digest(which.key)}`;
    await this.#chat.answer(meant, answer, { id, asUser: true, by: this.#admitted.owner.user })
      .accepted;
    await this.refresh();
  }

  /** The schema of the value that a question takes, by default the first. Undefined: it asks for an approval. */
  outputSchemaOf(question: string | undefined): QuestionEntry["outputSchema"] {
    return this.#fold.schemas.get(this.#questionToAnswer(question));
  }

  /** Chooses the question to answer. A closed question is passed on too, because the host can tell a repeat from a late answer. */
  #questionToAnswer(question: string | undefined): string {
    return question ?? this.view.questions[0]?.id ?? this.#fold.asked.at(-1) ?? "";
  }

  /** Reads the events that have been stored since the last read. */
  async refresh(): Promise<void> {
    this.#fold.dropDraft();
    const { events, position } = await this.#chat.storedAfter(this.#position);
    for (const event of events) this.#fold.take(event);
    this.#position = position;
  }

  /** Withdraws the message or stops its turn, and withdraws its questions. Resolves when the task ends, on a signal or after `ms`. */
  async cancel(signals: Signals, ms: number): Promise<void> {
    if (hasEnded(this.view)) return;
    const done = new Set<string>();
    const isNew = (step: string): boolean => done.size < done.add(step).size;
    for await (const { state, questions } of this.watch(signals, ms)) {
      const { turn } = this.#fold;
      if (state === "submitted" && isNew("")) await this.#chat.withdrawMessage(this.#message);
      if (turn !== undefined && isNew(turn)) await this.#chat.stop(turn);
      for (const { id } of questions.filter((one) => isNew(one.id))) {
        // Ignore a question that was answered, or whose conversation was deleted, before it could be withdrawn.
        await this.#chat.withdrawQuestion(id).catch(ignoring("CONFLICT", "NO_QUESTION"));
      }
    }
  }
}
