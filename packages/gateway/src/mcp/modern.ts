import { createMcpHandler } from "@modelcontextprotocol/server";
import { isObject, onAbort } from "@plexus/core";
import type { Edge, Exchange } from "../server/edge.ts";
import { Notices, urisIn } from "./notices.ts";
import { Reply, whenOver } from "./reply.ts";
import { serverFor } from "./server.ts";
import type { Peer, Service } from "./service.ts";

/** Lets the SDK answer a request of protocol version 2026-07-28, or refuse it if it is malformed. */
export async function serveModern(
  { closing, url }: Edge,
  service: Service,
  c: Exchange,
  peer: Peer,
  body: unknown,
): Promise<void> {
  const { incoming, outgoing } = c.env;
  const reply = new Reply(c);
  // Create a handler for each request, so that its notifications reach only this caller.
  const handler = createMcpHandler(
    () =>
      serverFor(service, {
        ...peer,
        drained: () => reply.drained,
        leavingCancels: () => !closing.aborted,
      }),
    { legacy: "reject" },
  );
  const listens = isObject(body) && body["method"] === "subscriptions/listen";
  if (listens) {
    const notices = new Notices(service, peer.caller, (change) =>
      handler.bus.publish(
        typeof change === "string"
          ? { kind: `${change}_list_changed` }
          : { kind: "resource_updated", uri: change.uri },
      ),
    );
    whenOver(c, () => notices.close());
    await notices.follow(urisIn(body["params"]));
  }
  const over = new AbortController();
  // The SDK gets no credentials.
  const headers = Object.entries(incoming.headers).filter(
    ([name]) => name.startsWith("mcp-") || name === "accept",
  ) as [string, string][];
  const request = new Request(url + c.req.path, {
    method: "POST",
    headers: [...headers, ["content-type", "application/json"]],
    signal: over.signal,
  });
  // Mention `request` in the callback: its signal follows `over` only while the request is still referenced.
  whenOver(c, () => request.signal.aborted || over.abort());
  const timer = reply.keepAlive();
  const response = await handler
    .fetch(request, { parsedBody: body })
    .finally(() => clearTimeout(timer));
  // On closing, end the stream without a final message, so that the client listens again at another gateway.
  if (listens)
    whenOver(
      c,
      onAbort(closing, () => over.abort()),
    );
  if (response.headers.get("content-type") === "text/event-stream") {
    for await (const chunk of response.body!) reply.write(Buffer.from(chunk as Uint8Array));
    return reply.end();
  }
  const text = await response.text();
  if (!outgoing.headersSent)
    outgoing.writeHead(response.status, Object.fromEntries(response.headers)).end(text);
  else if (text === "") reply.end();
  else reply.finish(JSON.parse(text) as object);
}
