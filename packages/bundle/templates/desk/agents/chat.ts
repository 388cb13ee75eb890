// Serves the chat page and its routes. It stores nothing: the broker has the conversations.
import { hash } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import type { ReadableStream as WebStream } from "node:stream/web";
import { connect, shutdownSignal } from "plexus";
import { chatHandler } from "plexus/assistant";
import { support } from "../assistant.ts";
import { servePage } from "../page/serve.ts";
import { standIn } from "../stand-in.ts";

const { CHAT_HOST = "127.0.0.1", CHAT_PORT } = process.env;

/** Each browser is a user of its own. Put your login here before you publish the page. */
const visitorOf = (request: Request) =>
  /\bvisitor=([\w-]{36})/.exec(request.headers.get("cookie") ?? "")?.[1];

const owner = async (request: Request) => ({ user: visitorOf(request) });

/** Tells users apart for the page, which must not learn their ids. It is empty if nobody is signed in. */
async function tagOf(request: Request): Promise<string> {
  const { user, tenant }: { user?: string; tenant?: string } = (await owner(request)) ?? {};
  return user ? hash("sha256", JSON.stringify([tenant, user])) : "";
}

const mesh = await connect({ name: "chat" });
const chat = chatHandler(mesh, support, { owner });

async function answer(request: Request): Promise<Response> {
  const { pathname } = new URL(request.url);
  if (pathname === "/api/chat/owner" && request.method === "GET")
    return new Response(await tagOf(request), { headers: { "cache-control": "no-store" } });
  // A tab that was opened by an earlier user of the browser must not speak for this one.
  const tag = request.headers.get("chat-owner");
  if (tag !== null && tag !== (await tagOf(request))) return new Response(null, { status: 412 });
  if (pathname.startsWith("/api/chat")) return chat(request);
  const response = await servePage(pathname, { isStandIn: support.model === standIn });
  if (pathname === "/") {
    const visitor = visitorOf(request) ?? crypto.randomUUID();
    response.headers.set(
      "set-cookie",
      `visitor=${visitor}; Max-Age=2592000; HttpOnly; SameSite=Lax`,
    );
  }
  return response;
}

// Next.js, Hono and others take a function such as `answer` as it is. Node.js needs these lines.
const server = createServer(async (incoming, outgoing) => {
  try {
    const { method, url } = incoming;
    const headers = incoming.headers as Record<string, string>;
    const body = method === "POST" ? (Readable.toWeb(incoming) as ReadableStream) : null;
    const options = { method, headers, body, duplex: "half" as const };
    const response = await answer(new Request(`http://localhost${url}`, options));
    outgoing.writeHead(response.status, Object.fromEntries(response.headers));
    await pipeline(response.body ? Readable.fromWeb(response.body as WebStream) : [], outgoing);
  } catch (error) {
    if (outgoing.headersSent) return; // the browser has left
    console.error(error);
    outgoing.writeHead(500).end();
  }
});

const listen = (port: number) => once(server.listen(port, CHAT_HOST), "listening");
await (CHAT_PORT ? listen(Number(CHAT_PORT)) : listen(4300).catch(() => listen(0))); // 0: any free one
console.log(`listening on http://${CHAT_HOST}:${(server.address() as AddressInfo).port}`);

await shutdownSignal();
server.close().closeAllConnections(); // pages reconnect, and miss nothing
await mesh.close();
