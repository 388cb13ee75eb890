import { MeshError, quote, type ConversationOwner } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import type { Conversation } from "../client/conversation.ts";
import type { ConversationEvent } from "../client/events.ts";
import { DETAIL_INPUTS, checkDetail } from "../log/protocol/detail-inputs.ts";
import { customerConversation, customerConversations } from "./customer-conversation.ts";
import type { MessageMetadata } from "./message-metadata.ts";
import { uiHistory } from "./ui-history.ts";
import { parseUiRequest, type PageHistory } from "./ui-request.ts";
import { resumed, streamOf, type UiStream } from "./ui-turns.ts";

/** A request to a chat route, independent of the HTTP server. */
export interface ChatRequest {
  readonly mesh: Mesh;
  readonly assistant: Assistant | string;
  /** The signed-in user who makes the request. */
  readonly owner: ConversationOwner;
  /** The `{id}` of the path. */
  readonly id: string;
  /** The `{job}` of the path. */
  readonly job?: string | undefined;
  readonly query: URLSearchParams;
  readonly lastEventId: string | undefined;
  /** Aborts when the client no longer waits for the response. */
  readonly signal: AbortSignal;
  json(): unknown;
  /** Returns the server's context for the message of this request. */
  readonly context?: (() => unknown) | undefined;
  readonly messageMetadata?: MessageMetadata | undefined;
  readonly pageHistory: PageHistory;
}

/** A response of server-sent events. An error thrown before the first event becomes an HTTP error response. */
export interface ChatFrames {
  readonly frames: AsyncIterable<string>;
  readonly headers: Readonly<Record<string, string>>;
  /** True if the stream never ends by itself. */
  readonly endless: boolean;
  /** Builds the last frame of a stream whose source has failed. */
  failed(this: void, error: { readonly message: string }): string;
  /** The last frame of a stream that the server ends early, and that the client should resume. */
  readonly interrupted: string;
}

/** One route of a chat. `undefined` is answered with 204. */
export interface ChatRoute {
  readonly method: "GET" | "POST" | "DELETE";
  readonly path: string;
  answer(request: ChatRequest): Promise<{ readonly json: unknown } | ChatFrames | undefined>;
}

const MAX_PAGE = 100;
/** An empty SSE comment, sent to flush the response headers. */
const COMMENT = ":\n\n";
/** `followChat` recognizes this text, and resumes the answer. */
const INTERRUPTED = "The answer was interrupted. Reload the page to see the rest.";
const data = (value: unknown): string => `data: ${JSON.stringify(value)}\n\n`;

/** The routes that `chatHandler` and the gateway share. If two routes match the end of a path, the first wins. */
export const CHAT_ROUTES: readonly ChatRoute[] = [
  {
    method: "GET",
    path: "/:id/stream",
    async answer(request) {
      const stream = await resumed(chatOf(request, request.id).withParts(), request.signal);
      return stream && uiFrames(stream);
    },
  },
  {
    method: "GET",
    path: "/:id/messages",
    async answer(request) {
      const { query } = request;
      const page = { before: query.get("before") ?? undefined, turns: sizeIn(query, "turns") };
      const history = await uiHistory(chatOf(request, request.id), page);
      return { json: { ...history, ...(request.pageHistory === "strict" && { strict: true }) } };
    },
  },
  {
    method: "GET",
    path: "/:id/events",
    async answer(request) {
      const { lastEventId, query, signal } = request;
      const after = lastEventId || (query.get("after") ?? undefined);
      return eventFrames(chatOf(request, request.id).follow({ after, signal }), after);
    },
  },
  {
    method: "GET",
    path: "/conversations",
    async answer({ mesh, assistant, owner, query, signal }) {
      const page = { cursor: query.get("cursor") ?? undefined, limit: sizeIn(query, "limit") };
      return { json: await customerConversations(mesh, assistant, { ...owner, ...page, signal }) };
    },
  },
  {
    method: "POST",
    path: "/:id/stop",
    async answer(request) {
      const turn = request.query.get("turn") ?? undefined;
      return { json: { stopped: await chatOf(request, request.id).stop(turn) } };
    },
  },
  {
    method: "GET",
    path: "/:id/jobs",
    answer: async (request) => ({ json: { jobs: await chatOf(request, request.id).jobs() } }),
  },
  {
    method: "POST",
    path: "/:id/jobs/:job/cancel",
    async answer(request) {
      const { id, job = "", signal } = request;
      return { json: { canceled: await chatOf(request, id).cancelJob(job, { signal }) } };
    },
  },
  detailRoute("title", async (chat, body, signal) => {
    const { title } = checkDetail(DETAIL_INPUTS.rename, body);
    await chat.rename(title, { signal });
    return { title };
  }),
  detailRoute("feedback", async (chat, body, signal) => {
    const feedback = checkDetail(DETAIL_INPUTS.feedback, body);
    await chat.feedback(feedback, { signal });
    return feedback;
  }),
  {
    method: "DELETE",
    path: "/:id",
    answer: async (request) => ({ json: { deleted: await chatOf(request, request.id).delete() } }),
  },
  {
    method: "POST",
    path: "",
    async answer(request) {
      const uiRequest = parseUiRequest(await request.json(), request.pageHistory);
      return uiFrames(
        streamOf(
          chatOf(request, uiRequest.id).withParts(),
          uiRequest,
          request.signal,
          request.context,
        ),
      );
    },
  },
];

/** A route that stores its body and returns it. */
function detailRoute(
  name: string,
  store: (chat: Conversation, body: unknown, signal: AbortSignal) => Promise<object>,
): ChatRoute {
  return {
    method: "POST",
    path: `/:id/${name}`,
    async answer(request) {
      const body = await request.json();
      // A chat that is mounted at a path such as /api/feedback gets its messages here.
      if (["messages", "message", "trigger"].some((key) => key in Object(body))) {
        const send = CHAT_ROUTES.find(({ path }) => path === "")!;
        return send.answer({ ...request, json: () => body });
      }
      return { json: await store(chatOf(request, request.id), body, request.signal) };
    },
  };
}

function chatOf(
  { mesh, assistant, owner, messageMetadata }: ChatRequest,
  id: string,
): Conversation {
  return customerConversation(mesh, assistant, id, owner, messageMetadata);
}

function sizeIn(query: URLSearchParams, name: string): number | undefined {
  const text = query.get(name);
  if (text === null) return undefined;
  if (/^[1-9]\d*$/.test(text) && Number(text) <= MAX_PAGE) return Number(text);
  const problem = `${name} is a whole number from 1 to ${MAX_PAGE}, not ${quote(text)}.`;
  throw new MeshError("INVALID_INPUT", problem);
}

function uiFrames(stream: UiStream): ChatFrames {
  async function* frames() {
    for await (const chunk of stream) yield chunk ? data(chunk) : COMMENT;
    yield "data: [DONE]\n\n";
  }
  return {
    frames: frames(),
    headers: { "x-vercel-ai-ui-message-stream": "v1" },
    endless: false,
    failed: ({ message }) => data({ type: "error", errorText: message }),
    // Without an error, useChat would take the text so far for the whole answer.
    interrupted: data({ type: "error", errorText: INTERRUPTED }),
  };
}

function eventFrames(events: AsyncIterable<ConversationEvent>, after = "0"): ChatFrames {
  async function* frames() {
    // The id lets an EventSource resume from here even if this stream ends before its first event.
    yield `:\nid: ${after}\n\n`;
    for await (const event of events) yield `id: ${event.position}\n${data(event)}`;
  }
  return {
    frames: frames(),
    headers: {},
    endless: true,
    failed: (error) => `event: error\n${data({ error })}`,
    // Set `retry`, because EventSource would otherwise wait 3 s before it reconnects.
    interrupted: ":\nretry: 500\n\n",
  };
}
