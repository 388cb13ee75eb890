// A `Chat` has no public way to observe it or to give it an error. This file holds all use of its other members, which are the same
// in versions 5 to 7 of `ai`. test/distribution/install/ai-versions.test.ts runs them.
import {
  isReading,
  unfinishedOf,
  type FollowedChat,
  type ApprovalResponse,
  type ShownMessage,
  type ToolOutput,
} from "./chat.ts";
import { lagsBehind } from "./drafts.ts";
import { isInterrupted, isReplaceable, reword } from "./errors.ts";

interface Status {
  readonly status: string;
  readonly error?: Error | undefined;
}

interface Transport {
  readonly resumeStreamIsReplay?: boolean | undefined;
  sendMessages(request: {
    readonly messages: readonly ShownMessage[];
    readonly trigger?: string;
    /** The message that an edit, a regeneration or an approval names. */
    readonly messageId?: string | undefined;
  }): unknown;
  reconnectToStream(request: object): Promise<unknown>;
}

/** The store in which a framework keeps a chat's messages. */
interface State {
  readonly messages: readonly ShownMessage[];
  replaceMessage: (at: number, message: ShownMessage) => void;
  snapshot: (value: unknown) => unknown;
}

interface Members {
  readonly status: string;
  readonly state?: State;
  transport?: Transport;
  /** Counts the calls of `stop()`. */
  readonly stopGeneration?: number;
  stop?: (() => Promise<void>) | undefined;
  addToolApprovalResponse?: ((response: ApprovalResponse) => Promise<void>) | undefined;
  addToolOutput?: ((output: never) => Promise<void>) | undefined;
  setStatus?: ((next: Status) => void) | undefined;
  onError?: ((error: Error) => void) | undefined;
}

/** The changes of a `Chat` that are reported at once. */
export interface ChatObserver {
  /** The page has called `stop()`. One call may be reported twice. */
  stopped(): void;
  /** The page has called `addToolApprovalResponse()`, and the chat has handled that. */
  responded(response: ApprovalResponse): void;
  /** The page has called `addToolOutput()`, and the chat has handled that. */
  answered(output: ToolOutput): void;
  /** The chat has begun a request. */
  submitted(): void;
  /** The chat hands these messages to its transport. Returns those that the transport gets instead. */
  posting(messages: readonly ShownMessage[], isNew: boolean): readonly ShownMessage[];
  /** The server has accepted a request of the chat. */
  streaming(): void;
  /** Whether the chat's message is sent again after this error, so that the page need not show it. */
  resends(error: Error | undefined): boolean;
  /** A request or its stream has ended, with this error if it has failed. */
  ended(error: Error | undefined): void;
}

/** Reports a chat's changes, and rewords its errors before the page sees them, until the signal fires. */
export function observe(chat: Members, observer: ChatObserver, signal: AbortSignal): void {
  function wrap<
    Key extends "stop" | "addToolApprovalResponse" | "addToolOutput" | "setStatus" | "onError",
  >(key: Key, wrapped: (original: Members[Key]) => Members[Key]): void {
    const original = chat[key];
    const bound = original?.bind(chat) as Members[Key];
    const wrapper = (chat[key] = wrapped(bound));
    signal.addEventListener("abort", () => {
      if (chat[key] === wrapper) chat[key] = original;
    });
  }

  // The page is not shown an error from which `followChat` recovers at once.
  const isHidden = (error: Error | undefined) =>
    isInterrupted(error) || isReplaceable(error) || observer.resends(error);

  if (chat.state) skipLaggingUpdates(chat.state, signal);
  let posts = 0;
  // A chat that finds nothing to resume becomes ready, even if it has posted a request meanwhile. That change is skipped.
  let skipsReady = false;
  wrapTransport(chat, signal, (transport) => ({
    sendMessages(request) {
      posts++;
      const isNew = request.trigger === "submit-message" && request.messageId === undefined;
      const messages = observer.posting(request.messages, isNew);
      return transport.sendMessages({ ...request, messages });
    },
    async reconnectToStream(request) {
      const before = posts;
      const stream = await transport.reconnectToStream(request);
      skipsReady = !stream && posts !== before;
      // A chat that has aborted the request may not change its status at all.
      if (skipsReady) setTimeout(() => (skipsReady = false));
      return stream;
    },
  }));
  wrap("stop", (stop) => async () => {
    observer.stopped();
    await stop?.();
  });
  if (chat.addToolApprovalResponse) {
    wrap("addToolApprovalResponse", (respond) => async (response) => {
      await respond!(response);
      observer.responded(response);
    });
  }
  if (chat.addToolOutput) {
    wrap("addToolOutput", (add) => async (output) => {
      await add!(output);
      observer.answered(output);
    });
  }
  wrap("onError", (onError) => (error) => {
    reword(error);
    if (!isHidden(error)) onError?.(error);
  });
  let stops = chat.stopGeneration;
  wrap("setStatus", (setStatus) => (next) => {
    if (skipsReady && next.status === "ready") {
      skipsReady = false;
      return;
    }
    const wasReading = isReading(chat);
    // The page may have taken `stop` from the chat before it was wrapped.
    if (wasReading && chat.stopGeneration !== stops) observer.stopped();
    stops = chat.stopGeneration;
    setStatus?.(isHidden(next.error) ? { status: "ready" } : next);
    if (next.status === "submitted") observer.submitted();
    else if (next.status === "streaming") observer.streaming();
    else if (next.error || (wasReading && !isReading(next))) observer.ended(next.error);
  });
}

/** Keeps a message on the page until the stream that rebuilds it has caught up. */
function skipLaggingUpdates(state: State, signal: AbortSignal): void {
  const { replaceMessage } = state;
  // A stream passes the same object with each update. Once it has caught up, it may take text back.
  const caughtUp = new WeakSet<ShownMessage>();
  const wrapper = (state.replaceMessage = (at, message) => {
    if (!caughtUp.has(message) && lagsBehind(message, state.messages[at])) return;
    caughtUp.add(message);
    replaceMessage.call(state, at, message);
  });
  signal.addEventListener("abort", () => {
    if (state.replaceMessage === wrapper) state.replaceMessage = replaceMessage;
  });
}

/** Gives the chat a proxy of its transport. The transport itself stays as it is, because several chats may share it. */
function wrapTransport(
  chat: Members,
  signal: AbortSignal,
  wrapped: (original: Transport) => Transport,
): void {
  const { transport } = chat;
  if (!transport) return;
  const wrappers = wrapped(transport);
  const proxy = (chat.transport = new Proxy(transport, {
    get(_, key): unknown {
      const member: unknown = Reflect.get(Object.hasOwn(wrappers, key) ? wrappers : transport, key);
      return typeof member === "function" ? member.bind(transport) : member;
    },
  }));
  signal.addEventListener("abort", () => {
    if (chat.transport === proxy) chat.transport = transport;
  });
}

/** Puts the chat into the state of a failed request, so that the page shows the error. */
export function showError(chat: Members, error: Error): void {
  // Call the unwrapped method of the class: this error does not end a request, so the observer must not be notified.
  const { setStatus } = Object.getPrototypeOf(chat) as Members;
  if (!isReading(chat)) setStatus?.call(chat, { status: "error", error });
}

/** Whether a resumed stream replaces the unfinished message. Before 6.0.304 and 7.0.138, `ai` may append the replay to it. */
export function replacesOnResume(chat: Members): boolean {
  return chat.transport?.resumeStreamIsReplay === true;
}

/** Resumes a chat. An older `ai` appends to a snapshot of the last message, so it gets none. */
export async function resumeFromStart(chat: Members & FollowedChat<ShownMessage>): Promise<void> {
  const { state } = chat;
  const unfinished = unfinishedOf(chat.messages);
  if (!state || !unfinished || replacesOnResume(chat)) return chat.resumeStream();
  const { snapshot } = state;
  state.snapshot = (value) => {
    state.snapshot = snapshot;
    return value === unfinished ? undefined : snapshot.call(state, value);
  };
  await chat.resumeStream().finally(() => (state.snapshot = snapshot));
}

/** Version 5 of `ai` has no approvals. */
export function lacksApprovals(chat: object): boolean {
  return "addToolResult" in chat && !("addToolApprovalResponse" in chat);
}
