// This file and the folder page/ run in a browser. They share no module with the server, so they are built into one file.
import { Approvals } from "./page/approvals.ts";
import {
  isReading,
  isWhole,
  partsOf,
  unansweredOf,
  unfinishedOf,
  type FollowedChat,
  type FollowedEvent,
  type ShownJob,
  type ShownMessage,
} from "./page/chat.ts";
import { withConnection } from "./page/connections.ts";
import { withDraft, type Running } from "./page/drafts.ts";
import {
  NO_APPROVALS,
  isConflict,
  isCutOff,
  isFinal,
  isInterrupted,
  isRefused,
  isReplaceable,
  isSignedOut,
  isTransient,
} from "./page/errors.ts";
import {
  lacksApprovals,
  observe,
  replacesOnResume,
  resumeFromStart,
  showError,
  type ChatObserver,
} from "./page/hooks.ts";
import { Jobs } from "./page/jobs.ts";
import { Outputs, waitsForPage } from "./page/outputs.ts";
import { ChatServer, sleep, type FollowChatOptions } from "./page/server.ts";
import { Stops } from "./page/stops.ts";

export type { FollowChatOptions, FollowedChat, ShownJob };

/** Minimum time in ms between two openings of the event stream, in case a proxy ends each stream at once. */
const REOPEN_MS = 1_000;
const OUTDATED_EDIT = "The conversation has continued elsewhere, so the edit was not sent.";

/**
 * Keeps a `Chat` of the AI SDK up to date with its conversation, in a browser. It loads the stored messages, continues an answer
 * after a reload or an ended stream, sends every response to an approval, every output of a tool and every message that has not arrived, turns the chat's
 * errors into sentences, and shows what happens elsewhere, such as a message from another device. Returns the function that ends this.
 *
 * @example
 * ```ts
 * import { Chat } from "@ai-sdk/react";
 * import { followChat } from "plexus/assistant/browser";
 *
 * const chat = new Chat({ id: "order-4711" });
 * const leave = followChat(chat, { api: "/api/chat" });
 * leave();
 * ```
 */
export function followChat<Message extends ShownMessage>(
  chat: FollowedChat<Message>,
  options: FollowChatOptions = {},
): () => void {
  // The object that useChat returns is a snapshot of one render, so it cannot be followed.
  if (typeof chat?.resumeStream !== "function" || "setMessages" in chat) {
    throw new TypeError(
      "followChat takes a `new Chat({ id })`. Give it to useChat({ chat }), too.",
    );
  }
  const left = new AbortController();
  new Follower(chat, options, left.signal).start();
  return () => left.abort();
}

class Follower<Message extends ShownMessage> {
  readonly #chat: FollowedChat<Message>;
  readonly #options: FollowChatOptions;
  readonly #left: AbortSignal;
  readonly #server: ChatServer;
  readonly #approvals: Approvals;
  readonly #outputs: Outputs;
  readonly #stops: Stops;
  readonly #jobs: Jobs | undefined;
  /** The ids of the messages and turns that events have named since the last catch-up. */
  readonly #named = new Set<string>();
  /** Messages of the user that may not have reached the server, by id, the oldest first. */
  readonly #unsent = new Map<string, Message>();
  /** The ids of the messages that the server is known to have. */
  readonly #stored = new Set<string | undefined>();
  /** The ids of the messages that the page has shown. */
  readonly #seen = new Set<string>();
  /** The id of the last message that a whole stream or a load has brought. */
  #newest: string | undefined;
  /** True if the route compares strictly, as it does by default. Other routes get the page's requests unchanged. */
  #isStrict = false;
  #isBehind = true;
  /** True once the page has been given the stored messages. */
  #hasLoaded = false;
  /** True if the last request has posted a new message before that, so that its list lacked the history. */
  #wasEarly = false;
  /** True if the chat's last stream ended before its turn did. */
  #isCut = false;
  /** True if the page's version of `ai` rejected a chunk of the last resumed stream. */
  #wasUnreadable = false;
  #isResuming = false;
  /** An error to show once the chat has resumed, because resuming clears its error. */
  #refusal: Error | undefined;
  /** The position of the last known event. Undefined until the first messages have come. */
  #position: string | undefined;

  constructor(chat: FollowedChat<Message>, options: FollowChatOptions, left: AbortSignal) {
    this.#chat = chat;
    this.#options = options;
    this.#left = left;
    this.#server = new ChatServer(chat.id, options, left);
    this.#approvals = new Approvals(chat);
    this.#outputs = new Outputs(chat);
    this.#stops = new Stops(chat);
    this.#jobs = options.onJobs && new Jobs((jobs) => left.aborted || options.onJobs!(jobs));
  }

  start(): void {
    const [chat, server] = [this.#chat, this.#server];
    const observer: ChatObserver = {
      responded: (response) => this.#approvals.add(response),
      answered: (output) => this.#outputs.add(output),
      stopped: () => this.#stops.add(),
      submitted: () => {
        if (this.#isResuming) return;
        this.#stops.renew();
        this.#refusal = undefined;
      },
      posting: (messages, isNew) => this.#withPage(messages, isNew),
      streaming: () => server.signedIn(),
      resends: (error) => this.#wasEarly && isConflict(error),
      ended: (error) => this.#ended(error),
    };
    observe(chat, observer, this.#left);

    const failed = (error: Error) => {
      if (!isSignedOut(error)) return;
      showError(chat, error);
      this.#isBehind = true; // catching up clears the error after the next login
    };
    const clickFailed = (error: Error) => (isFinal(error) ? showError(chat, error) : failed(error));
    void server.repeat(async () => this.#noteSeen(), failed);
    void server.repeat(() => this.#catchUp(), failed);
    void server.repeat((works) => this.#listen(works), failed);
    void server.repeat(() => this.#approvals.send(server), clickFailed);
    void server.repeat(() => this.#outputs.send(server), clickFailed);
    if (this.#options.stopEndsTurn) void server.repeat(() => this.#stops.send(server), clickFailed);
    if (this.#jobs) void server.repeat(() => this.#showJobs(), failed);
  }

  async #showJobs(): Promise<void> {
    if (this.#position !== undefined) await this.#jobs!.show(this.#server);
  }

  #noteSeen(): void {
    for (const { id } of this.#chat.messages) this.#seen.add(id);
  }

  /**
   * Adds what the page shows and has shown, so that the route can tell an edit from a stale tab. The user's last message carries it,
   * because a page's `prepareSendMessagesRequest` may drop the other messages and the fields of the body.
   */
  #withPage(messages: readonly ShownMessage[], isNew: boolean): readonly ShownMessage[] {
    this.#noteSeen();
    this.#wasEarly = !this.#hasLoaded && isNew;
    const at = messages.findLastIndex(({ role }) => role === "user");
    if (at < 0 || !this.#isStrict) return messages;
    const earlier = messages.slice(0, at).map(({ id, role }) => ({ id, role }));
    const last = { ...messages[at]!, plexusPage: { earlier, seen: [...this.#seen] } };
    return [...messages.slice(0, at), last, ...messages.slice(at + 1)];
  }

  #ended(error: Error | undefined): void {
    this.#noteSeen();
    this.#newest = error ? undefined : this.#chat.messages.at(-1)?.id;
    // A replay of the turn would overwrite a click, and the user's next message clears the error.
    this.#approvals.collect();
    const isUndone = isRefused(error) && this.#stored.has(this.#chat.messages.at(-1)?.id);
    if (isCutOff(error) || (this.#wasEarly && isConflict(error))) this.#doubtLastMessages();
    // A page whose edit was refused gets its stored messages back.
    else if (isConflict(error) || isUndone) [this.#isBehind, this.#refusal] = [true, error];
    else if (isReplaceable(error)) this.#isBehind = this.#wasUnreadable = true;
    else if (!error || isInterrupted(error)) {
      if (unfinishedOf(this.#chat.messages)) this.#isCut = true;
      else this.#isBehind ||= error !== undefined;
    }
  }

  #doubtLastMessages(): void {
    for (const message of unansweredOf(this.#chat.messages)) this.#unsent.set(message.id, message);
  }

  /** Brings the chat up to date. A turn that the page started and read to its end needs no request. */
  async #catchUp(): Promise<void> {
    const chat = this.#chat;
    if (isReading(chat) || (this.#stops.isStopped && this.#unsent.size === 0)) return;
    const isCut = this.#isCut;
    this.#isCut = false;
    if (isCut && replacesOnResume(chat) && !this.#isBehind) return this.#continue();

    const isShown = (id: string) => chat.messages.some((one) => one.id === id && isWhole(one));
    this.#isBehind ||= isCut || isCutOff(chat.error) || ![...this.#named].every(isShown);
    this.#named.clear();
    if (!this.#isBehind && this.#unsent.size === 0) return;

    // Clear the flag before loading, because an event that arrives during the load may be newer than the loaded messages.
    this.#isBehind = false;
    let isDone = false;
    try {
      isDone = (await this.#load()) && (await this.#sendOrResume());
    } finally {
      this.#isBehind ||= !isDone;
    }
  }

  /** Resumes an answer whose stream was cut off. Loads the messages only if that brings nothing. */
  async #continue(): Promise<void> {
    const before = this.#chat.messages;
    try {
      await this.#resume();
    } finally {
      this.#isBehind ||= this.#chat.messages === before;
    }
  }

  /** Shows the stored messages. Returns false if the chat has changed meanwhile. */
  async #load(): Promise<boolean> {
    const chat = this.#chat;
    const before = chat.messages;
    const page = (await this.#server.messages()) as {
      messages: Message[];
      position: string;
      running?: Running;
      strict?: boolean;
    };
    this.#isStrict = page.strict === true;
    this.#position ??= page.position;
    if (this.#left.aborted || isReading(chat) || chat.messages !== before) return false;

    this.#hasLoaded = true;
    const stored = new Map(page.messages.map((one) => [one.id, one]));
    for (const id of stored.keys()) this.#stored.add(id);
    if (this.#showsOtherBranch(page.messages)) return true;
    this.#newest = page.messages.at(-1)?.id;
    const first = before.findIndex(({ id }) => id === page.messages[0]?.id);
    const known = before.findLastIndex(({ id, role }) => role !== "user" || stored.has(id));
    if (isCutOff(chat.error)) this.#doubtLastMessages();
    for (const [id, one] of this.#unsent) {
      // A message that is stored with another content is an edit that has not arrived.
      if (stored.has(id) && contentOf(stored.get(id)!) === contentOf(one)) this.#unsent.delete(id);
    }
    // An edit that is sent again must not abandon what another device has written meanwhile.
    const unseen = page.messages.findLastIndex(
      ({ id, role }) => role === "user" && !this.#seen.has(id),
    );
    for (const [at, { id }] of page.messages.entries()) {
      if (at < unseen && this.#unsent.delete(id)) this.#refusal = new Error(OUTDATED_EDIT);
      this.#seen.add(id);
    }
    // Messages that the server has refused stay on the page, unlike those that an edit has abandoned.
    const refused = before
      .slice(known + 1)
      .filter(({ id }) => !this.#unsent.has(id) && !this.#stored.has(id));
    const answered = this.#outputs.keptIn(this.#approvals.keptIn(page.messages));
    const loaded = withDraft(answered, before, page.running);
    chat.messages = [...before.slice(0, Math.max(0, first)), ...loaded, ...refused];
    return true;
  }

  /** Whether the user has switched to an earlier branch, and the server has no newer message for which to leave it. */
  #showsOtherBranch(stored: readonly Message[]): boolean {
    const { messages } = this.#chat;
    const last = messages.at(-1);
    return (
      this.#newest !== undefined &&
      this.#newest === stored.at(-1)?.id &&
      !messages.some(({ id }) => id === this.#newest) &&
      last?.role === "assistant" &&
      this.#seen.has(last.id) &&
      !stored.some(({ id }) => id === last.id)
    );
  }

  /** Sends the next unsent message, or else resumes the running turn. Returns false if work remains. */
  async #sendOrResume(): Promise<boolean> {
    const chat = this.#chat;
    const [next] = this.#unsent.values();
    if (next) {
      const isEdit = chat.messages.some(({ id }) => id === next.id);
      await chat.sendMessage(isEdit ? { ...next, messageId: next.id } : next);
      if (isCutOff(chat.error)) throw chat.error!;
      this.#unsent.delete(next.id);
      return false;
    }
    if (this.#stops.isStopped) return false;
    const [before, refusal] = [chat.messages, this.#refusal];
    // While a call waits for the page, a request to resume could overlap with the one that sends its output.
    if (chat.error || !waitsForPage(before)) await this.#resume();
    if (this.#refusal && chat.messages === before) showError(chat, this.#refusal);
    if (this.#refusal === refusal) this.#refusal = undefined;
    const asks = chat.messages.flatMap(partsOf).some(({ state }) => state === "approval-requested");
    if (asks && lacksApprovals(chat)) showError(chat, new Error(NO_APPROVALS));
    return true;
  }

  async #resume(): Promise<void> {
    const chat = this.#chat;
    const unfinished = unfinishedOf(chat.messages);
    if (unfinished && !replacesOnResume(chat)) {
      // An older `ai` can replace only the last message, and would show any other one twice.
      if (unfinished !== chat.messages.at(-1))
        chat.messages = chat.messages.filter((one) => one !== unfinished);
      this.#named.add(unfinished.id); // if the turn has ended meanwhile, no stream brings it back
    }
    const before = chat.messages;
    this.#wasUnreadable = false;
    this.#isResuming = true;
    await resumeFromStart(chat).finally(() => (this.#isResuming = false));
    if (isTransient(chat.error)) throw chat.error!;
    // A `Chat` that resumes forgets its error, also that of a message which was sent meanwhile.
    const hasChanged = chat.messages.at(-1)?.id !== before.at(-1)?.id;
    if (hasChanged && !chat.error && !isReading(chat)) this.#doubtLastMessages();
    // An older `ai` may have copied the parts of the last message into the resumed one.
    this.#isBehind ||= !replacesOnResume(chat) && chat.messages !== before && !chat.error;
    // Pause before retrying: the page's `ai` version rejected a chunk, and each replay of this turn may contain that chunk again.
    if (this.#wasUnreadable) await sleep(REOPEN_MS);
  }

  /** Reads the event stream until it ends. Servers end the stream after a while, so an end is not a failure. */
  async #listen(works: () => void): Promise<void> {
    if (this.#position === undefined) return;
    const reopening = sleep(REOPEN_MS);
    const hear = (event: FollowedEvent | undefined) => {
      if (event) this.#handleEvent(event);
      works();
    };
    try {
      await withConnection((...limits) => this.#server.events(this.#position!, hear, ...limits));
    } catch (error) {
      // A proxy may have ended the answer's stream as if it were complete.
      this.#isBehind ||= unfinishedOf(this.#chat.messages) !== undefined;
      throw error;
    }
    await reopening;
  }

  #handleEvent(event: FollowedEvent): void {
    this.#position = event.position;
    this.#stops.handleEvent(event);
    this.#jobs?.handleEvent(event);
    // If the user stopped this turn before it started, also stop the resumed stream, which may be showing that turn.
    const isUndone = event.type === "turn-start" && this.#isResuming && this.#stops.isStopped;
    if (isUndone) void this.#chat.stop?.();
    if (event.type === "deleted") this.#outputs.clear();
    if (event.type === "message") this.#stored.add(event.id);
    if (event.type === "answer") this.#approvals.answered(event.id!);
    if (["answer", "deleted", "rewind", "regenerate", "feedback"].includes(event.type))
      this.#isBehind = true;
    // The call of a question may be in an earlier message, which no stream can change.
    if (event.type === "tool-result" && event.question !== undefined) this.#isBehind = true;
    if (event.type === "title") queueMicrotask(() => this.#options.onTitle?.(event.title!));
    const named = event.type === "message" ? event.id : event.turn;
    if (named !== undefined) this.#named.add(named);
  }
}

/** The text of a message, and the names of its files. The server may spell a file's URL in another way. */
function contentOf(message: ShownMessage): string {
  const parts = partsOf(message);
  const text = parts.flatMap((part) => (part.type === "text" ? part.text : [])).join("\n");
  const files = parts.flatMap((part) => (part.type === "file" ? (part.filename ?? "") : []));
  return JSON.stringify([text, files]);
}
