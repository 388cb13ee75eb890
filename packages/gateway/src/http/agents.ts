import { MeshError, quote } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import type { CallOptions, Caller } from "../facade/caller.ts";
import type { Edge } from "../server/edge.ts";
import { EventStream, frame, wantsEvents } from "../server/event-stream.ts";
import { SENT, readJson, sendJson, signalOf } from "../server/exchange.ts";
import { idempotencyKey, preferences } from "./request.ts";
import { sendTask } from "./tasks.ts";

export function mountAgents(edge: Edge): void {
  const { app } = edge;
  app.post("/agents/:agent/:capability", async (c) => {
    const caller = await edge.caller(c);
    const agent = c.req.param("agent");
    const capability = c.req.param("capability");
    const input = readJson(c);
    const key = idempotencyKey(c);
    const { task, waitMs } = preferences(c);
    if (task) {
      const submitted = await caller.tasks.submit(agent, capability, input, { key });
      c.env.outgoing.setHeader("location", `/tasks/${submitted.id}`);
      c.env.outgoing.setHeader("preference-applied", "respond-async");
      return sendTask(edge, c, caller, submitted, 202);
    }
    const options = { signal: signalOf(c), timeout: waitMs, key };
    if (!wantsEvents(c))
      return sendJson(c, 200, await caller.call(agent, capability, input, options));
    await new EventStream(c).pour(framesOf(caller, agent, capability, input, options));
    return SENT;
  });
  app.get("/agents", async (c) => sendJson(c, 200, { agents: (await edge.caller(c)).agents() }));
  app.get("/agents/:agent", async (c) => {
    const name = c.req.param("agent");
    const caller = await edge.caller(c);
    const found = caller.agent(name);
    if (found) return sendJson(c, 200, found);
    const text = `No agent ${quote(name)} is offered to you. GET /agents lists them.`;
    throw caller.unready(name) ?? new Refusal(404, "NO_AGENT", text);
  });
}

async function* framesOf(
  caller: Caller,
  agent: string,
  capability: string,
  input: unknown,
  options: CallOptions,
) {
  const { streaming, idempotent } = await caller.capability(agent, capability);
  if (!streaming) {
    yield frame(JSON.stringify(await caller.call(agent, capability, input, options)), "result");
    return;
  }
  if (options.key !== undefined && !idempotent) {
    throw new MeshError(
      "INVALID_INPUT",
      `A repeated stream of ${agent}.${capability} would run twice. Ask for it without an idempotency key.`,
    );
  }
  const stream = await caller.stream(agent, capability, input, options);
  for await (const chunk of stream) yield frame(JSON.stringify(chunk), "chunk");
  yield frame(JSON.stringify(await stream.result), "result");
}
