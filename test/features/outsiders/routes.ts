// Every route of the gateway, with the requests by which an outsider meets the planted values.
import { randomUUID } from "node:crypto";
import { CARD } from "./shop.ts";

export interface Ask {
  /** Default: the route's own path. */
  readonly path?: string;
  readonly body?: unknown;
  readonly headers?: Record<string, string>;
  /** What a caller with rights must read, which proves that the request has reached its place. */
  readonly reads?: string | undefined;
  /** The response is a stream without an end, which is read until it has `reads`. */
  readonly isEndless?: true;
}

/** What exists before the requests. The other tenant's conversation is `theirs`. */
export interface Planted {
  /** The caller's own task, which has failed. */
  readonly failedTask: string;
  readonly foreignTask: string;
  readonly foreignQuestion: string;
  readonly receiver: string;
}

export const HIDDEN = "Error id: ";
const EVENTS = { accept: "text/event-stream" };
const PUBLIC: Ask[] = [{}];
export const FAILING = ["find", "coded", "price", "list", "book"];

const rpc = (method: string, params: object) => ({ jsonrpc: "2.0", id: 1, method, params });
const at = (...paths: string[]): Ask[] => paths.map((path) => ({ path }));

const ofChat = (end: string, body?: object) => [{ path: `/assistants/clerk/theirs${end}`, body }];

export function chatMessage(id: string, text: string) {
  return { id, message: { id: randomUUID(), role: "user", parts: [{ type: "text", text }] } };
}

function a2aMessage(skill: string, text = "bad") {
  const parts = [{ text }];
  return { message: { messageId: randomUUID(), role: "ROLE_USER", parts, metadata: { skill } } };
}

function a2aCalls(path: string): Ask[] {
  return FAILING.flatMap((skill) =>
    ["SendMessage", "SendStreamingMessage"].map((method) => ({
      path,
      body: rpc(method, a2aMessage(skill)),
      reads: HIDDEN,
    })),
  );
}

function mcpCalls(path: string): Ask[] {
  const headers = { accept: "application/json, text/event-stream" };
  const call = (name: string, values: object, reads: string) => ({
    path,
    headers,
    body: rpc("tools/call", { name, arguments: values }),
    reads,
  });
  return [
    ...FAILING.map((name) => call(`shop_${name}`, { input: "bad" }, HIDDEN)),
    call("broken_chat", { message: "Hello" }, "AGENT_FAILED"),
    call("clerk_chat", { message: "track", conversation: "theirs" }, "conversation"),
    call("clerk_chat", { message: "look" }, "Sorry."),
  ];
}

/** Asks an agent, an assistant, a model that fails, and a model with a cached answer. */
function modelCalls(field: "messages" | "input"): Ask[] {
  const said = { [field]: [{ role: "user", content: "Hello" }], temperature: 0 };
  const limit = field === "messages" ? { max_tokens: 50 } : {};
  return [false, true].flatMap((stream) =>
    Object.entries({
      "shop.find": HIDDEN,
      broken: "AGENT_FAILED",
      down: HIDDEN,
      main: "model",
    }).map(([model, reads]) => ({ body: { model, stream, ...said, ...limit }, reads })),
  );
}

/** The table, by method and pattern. */
export function routes(planted: Planted): Record<string, Ask[]> {
  const { failedTask, foreignTask, foreignQuestion, receiver: url } = planted;
  const ofTasks = (end: string, body?: object) =>
    [failedTask, foreignTask].map((id) => ({ path: `/tasks/${id}${end}`, body }));
  const ofQuestion = (action: string, body = {}) => [
    { path: `/questions/${foreignQuestion}/${action}`, body },
  ];
  return {
    "GET /openapi.json": PUBLIC,
    "GET /.well-known/oauth-protected-resource/*": at("/.well-known/oauth-protected-resource"),
    "GET /agents": [{ reads: "shop" }],
    "GET /agents/:agent": at("/agents/shop"),
    "POST /agents/:agent/:capability": [
      ...FAILING.flatMap((name) =>
        [{}, EVENTS].map((headers) => ({
          path: `/agents/shop/${name}`,
          body: "bad",
          headers,
          reads: HIDDEN,
        })),
      ),
      { path: "/agents/shop/book", body: "", headers: { "idempotency-key": "a" }, reads: HIDDEN },
      { path: "/agents/shop/keep", body: "own", headers: { "idempotency-key": "b" }, reads: "own" },
      { path: "/agents/shop/refund", body: { order: "bad" }, reads: HIDDEN },
      { path: "/agents/cart/add", body: { key: "acme", input: "bad" }, reads: HIDDEN },
      { path: "/agents/workflow-refund/run", body: { order: "bad" }, reads: HIDDEN },
    ],

    "GET /tasks": [{ reads: HIDDEN }],
    "GET /tasks/:id": [
      { path: `/tasks/${failedTask}`, reads: HIDDEN + failedTask },
      { path: `/tasks/${failedTask}`, headers: EVENTS, reads: HIDDEN + failedTask },
      { path: `/tasks/${foreignTask}`, reads: "NO_TASK" },
    ],
    "POST /tasks/:id/cancel": ofTasks("/cancel"),
    "POST /tasks/:id/answer": ofTasks("/answer", { answer: true }),
    "POST /tasks/:task/webhooks": ofTasks("/webhooks", { url }),
    "GET /tasks/:task/webhooks": ofTasks("/webhooks"),
    "DELETE /tasks/:task/webhooks/:id": ofTasks("/webhooks/theirs"),
    "POST /webhooks": [{ body: { url, topic: "failures", after: 0 } }],
    "GET /webhooks": [{ reads: "webhooks" }],
    "DELETE /webhooks/:id": at("/webhooks/theirs"),

    "GET /questions": [{ reads: "questions" }],
    "GET /questions/:id": [{ path: `/questions/${foreignQuestion}`, reads: "NO_QUESTION" }],
    "POST /questions/:id/answer": ofQuestion("answer", { answer: true }),
    "POST /questions/:id/claim": ofQuestion("claim"),
    "POST /questions/:id/release": ofQuestion("release"),
    "POST /questions/:id/delegate": ofQuestion("delegate", { to: "ada" }),
    "POST /questions/:id/remind": ofQuestion("remind"),
    "POST /questions/:id/expire": ofQuestion("expire"),

    "GET /topics": PUBLIC,
    "GET /topics/:name/last": [
      { path: "/topics/failures/last", reads: HIDDEN },
      ...at("/topics/notes/last", "/topics/notes/last?tenant=globex"),
    ],
    "GET /topics/:name/events": [
      { path: "/topics/failures/events?after=0", reads: HIDDEN, isEndless: true },
    ],
    "POST /topics/:name/events": [{ path: "/topics/posts/events", body: 7 }],
    "OPTIONS /topics/:name/events": at("/topics/posts/events"),
    "GET /states": PUBLIC,
    "GET /states/:name": at("/states/plans"),
    "GET /states/:name/:key": at("/states/plans/globex", "/states/plans/acme"),
    "POST /senders/:name": [{ path: "/senders/carrier", body: {}, reads: "not be verified" }],
    "OPTIONS /senders/:name": at("/senders/carrier"),

    "GET /assistants": [{ reads: "clerk" }],
    "POST /assistants/:name": [
      { path: "/assistants/clerk", body: chatMessage("own", "track"), reads: "tool-output-error" },
      { path: "/assistants/clerk", body: chatMessage("tools", "look"), reads: CARD },
      { path: "/assistants/broken", body: chatMessage("own", "Hello"), reads: "errorText" },
    ],
    "GET /assistants/:name/conversations": at("/assistants/clerk/conversations"),
    "GET /assistants/:name/:id/messages": [
      ...ofChat("/messages"),
      { path: "/assistants/clerk/own/messages", reads: "output-error" },
      { path: "/assistants/clerk/tools/messages", reads: CARD },
    ],
    "GET /assistants/:name/:id/events": [
      { path: "/assistants/clerk/own/events?after=0", reads: "turn-end", isEndless: true },
      { path: "/assistants/clerk/tools/events?after=0", reads: '"report"', isEndless: true },
    ],
    "GET /assistants/:name/:id/stream": ofChat("/stream"),
    "GET /assistants/:name/:id/jobs": [
      ...ofChat("/jobs"),
      { path: "/assistants/clerk/tools/jobs", reads: "audit" },
    ],
    "POST /assistants/:name/:id/jobs/:job/cancel": ofChat("/jobs/one/cancel"),
    "POST /assistants/:name/:id/stop": ofChat("/stop"),
    "POST /assistants/:name/:id/title": ofChat("/title", { title: "Mine" }),
    "POST /assistants/:name/:id/feedback": ofChat("/feedback", {}),
    "DELETE /assistants/:name/:id": [{ path: "/assistants/clerk/unused" }],

    "GET /v1/models": [{ reads: "main" }],
    "GET /v1/models/:model": at("/v1/models/main"),
    "POST /v1/chat/completions": modelCalls("messages"),
    "POST /v1/messages": modelCalls("messages"),
    "POST /v1/responses": modelCalls("input"),
    "POST /v1/messages/count_tokens": [modelCalls("messages")[0]!].map(({ body }) => ({ body })),
    "POST /v1/embeddings": [{ body: { model: "down", input: "Hello" }, reads: HIDDEN }],

    "POST /mcp": mcpCalls("/mcp"),
    "POST /mcp/": mcpCalls("/mcp/").slice(0, 1),
    "POST /mcp/:view": mcpCalls("/mcp/shop").slice(0, 1),
    "GET /mcp": PUBLIC,
    "GET /mcp/": PUBLIC,
    "GET /mcp/:view": at("/mcp/shop"),
    "DELETE /mcp": PUBLIC,
    "DELETE /mcp/": PUBLIC,
    "DELETE /mcp/:view": at("/mcp/shop"),

    "GET /a2a": [{ reads: "shop" }],
    "GET /a2a/jwks.json": PUBLIC,
    "GET /.well-known/agent-card.json": PUBLIC,
    "GET /a2a/.well-known/agent-card.json": PUBLIC,
    "GET /a2a/:agent/.well-known/agent-card.json": at("/a2a/shop/.well-known/agent-card.json"),
    "GET /a2a/:agent": at("/a2a/shop"),
    "GET /a2a/:agent/": at("/a2a/shop/"),
    "POST /a2a/:agent": a2aCalls("/a2a/shop"),
    "POST /a2a/:agent/": a2aCalls("/a2a/shop/").slice(0, 1),
    "ALL /a2a/:agent/*": [
      { path: "/a2a/shop/message:send", body: a2aMessage("find"), reads: HIDDEN },
      { path: "/a2a/shop/message:stream", body: a2aMessage("list"), reads: HIDDEN },
      { path: "/a2a/clerk/message:stream", body: a2aMessage("chat", "look"), reads: "Sorry." },
      { path: "/a2a/broken/message:send", body: a2aMessage("chat"), reads: "AGENT_FAILED" },
      ...at("/a2a/shop/tasks", `/a2a/shop/tasks/${failedTask}`, `/a2a/shop/tasks/${foreignTask}`),
    ],

    "GET /.well-known/agent-descriptions": PUBLIC,
    "GET /anp/:agent/ad.json": at("/anp/shop/ad.json"),
    "GET /anp/:agent/openrpc.json": at("/anp/shop/openrpc.json"),
    "POST /anp/:agent": FAILING.map((name) => ({
      path: "/anp/shop",
      body: rpc(name, { input: "bad" }),
      reads: HIDDEN,
    })),

    "GET /": PUBLIC,
    "GET /console": PUBLIC,
    "GET /console/": PUBLIC,
    "GET /console/app.js": PUBLIC,
    "GET /console/app.css": PUBLIC,
    "GET /console/icon.svg": PUBLIC,
    "POST /console/api/*": [{ path: "/console/api/session", body: {}, reads: "UNAUTHORIZED" }],
  };
}
