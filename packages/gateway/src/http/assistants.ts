import { CHAT_ROUTES, type ChatRoute } from "@plexus/assistant";
import { MeshError, onAbort, toMeshError } from "@plexus/core";
import { disclosed, publicError } from "../base/errors.ts";
import type { Edge, Exchange } from "../server/edge.ts";
import { EventStream } from "../server/event-stream.ts";
import { SENT, readJson, sendJson, signalOf } from "../server/exchange.ts";

/** Offers each assistant with the routes of a chat. */
export function mountAssistants(edge: Edge): void {
  edge.app.get("/assistants", async (c) =>
    sendJson(c, 200, { assistants: (await edge.caller(c)).assistants.list() }),
  );
  // Use one abort listener for all streams, because a signal scans its listeners on every add and remove.
  const endless = new Set<() => void>();
  onAbort(edge.closing, () => {
    for (const leave of endless) leave();
  });
  for (const route of CHAT_ROUTES) {
    edge.app.on(route.method, `/assistants/:name${route.path}`, (c) =>
      answer(edge, c, route, endless),
    );
  }
}

async function answer(
  edge: Edge,
  c: Exchange,
  route: ChatRoute,
  endless: Set<() => void>,
): Promise<Response> {
  const name = c.req.param("name")!;
  const admitted = await (await edge.caller(c)).assistants.admit(name);
  const { incoming, outgoing } = c.env;
  const left = new AbortController();
  const leave = () => left.abort(new MeshError("CANCELED", "The caller has gone."));
  const ignore = onAbort(signalOf(c), leave);
  outgoing.once("close", leave);
  let outcome = "ok";
  try {
    await admitted.within(respond);
    return SENT;
  } catch (error) {
    outcome = toMeshError(error).code;
    throw disclosed(error);
  } finally {
    endless.delete(leave);
    ignore();
    admitted.end(outcome);
  }

  async function respond(): Promise<void> {
    const answered = await route.answer({
      mesh: edge.mesh,
      assistant: name,
      owner: admitted.owner,
      pageHistory: edge.settings.pageHistory,
      id: c.req.param("id") ?? "",
      job: c.req.param("job"),
      query: new URL(c.req.url).searchParams,
      lastEventId: c.req.header("last-event-id"),
      signal: left.signal,
      json: () => readJson(c),
    });
    if (answered === undefined) outgoing.writeHead(204).end();
    else if ("json" in answered) sendJson(c, 200, answered.json, { "cache-control": "no-store" });
    else {
      if (answered.endless) endless.add(leave);
      if (incoming.method === "HEAD" || (answered.endless && edge.closing.aborted)) leave();
      for (const header of Object.entries(answered.headers)) outgoing.setHeader(...header);
      await new EventStream(c).pour(answered.frames, (error) => {
        if (left.signal.aborted) return ":\n\n";
        outcome = toMeshError(error).code;
        return answered.failed(publicError(disclosed(error)));
      });
    }
  }
}
