import { MeshError } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import type { TopicEvent, Where } from "../facade/feeds.ts";
import { TopicPositions } from "../facade/topic-positions.ts";
import type { Edge } from "../server/edge.ts";
import { frame, type EventStream } from "../server/event-stream.ts";
import { sendJson } from "../server/exchange.ts";
import { answerHandshake } from "./cloud-events-handshake.ts";
import { postedEvent } from "./posted-event.ts";
import { wholeNumber } from "./request.ts";
import type { Subscribe } from "./subscriptions.ts";

/** Caches each event's frame, so that all readers share one buffer. */
const frames = new WeakMap<TopicEvent, Buffer>();

function frameOf(event: TopicEvent): Buffer {
  return frames.getOrInsertComputed(event, () =>
    Buffer.from(frame(event.json, undefined, event.position)),
  );
}

/** Defined outside the route, so that the closure of an open stream does not retain its whole request. */
const senderTo = (stream: EventStream) => (event: TopicEvent) => stream.send(frameOf(event));

export function mountTopics(edge: Edge, subscribe: Subscribe): void {
  const { app } = edge;
  app.get("/topics", async (c) =>
    sendJson(c, 200, { topics: (await edge.caller(c)).topics.list() }),
  );
  app.get("/topics/:name/last", async (c) => {
    const name = c.req.param("name");
    const last = await (await edge.caller(c)).topics.last(name, c.req.query() as Where);
    if (last) return sendJson(c, 200, last);
    throw new Refusal(404, "INVALID_INPUT", `Topic ${name} has stored no such event.`);
  });
  // The handshake has no credentials, so its answer must not reveal which topics exist.
  if (edge.settings.publishes.length > 0) app.options("/topics/:name/events", answerHandshake);
  app.post("/topics/:name/events", async (c) => {
    const { topics } = await edge.caller(c);
    if (Object.keys(c.req.query()).some((name) => name !== "access_token"))
      throw new MeshError(
        "INVALID_INPUT",
        "An event's parameters belong in its body, not in the URL.",
      );
    return sendJson(c, 202, { stored: await topics.publish(c.req.param("name"), postedEvent(c)) });
  });
  app.get("/topics/:name/events", async (c) => {
    const { topics } = await edge.caller(c);
    const name = c.req.param("name");
    const { after: asked, ...where } = c.req.query() as Where;
    const after =
      wholeNumber("Last-Event-ID", c.req.header("last-event-id") || undefined) ??
      wholeNumber("after", asked);
    const topic = topics.contract(name, where);
    if (after !== undefined && !topic.durable) {
      throw new MeshError(
        "INVALID_INPUT",
        `Topic ${name} is not durable, so it has no earlier events. Ask without Last-Event-ID and after.`,
      );
    }
    return subscribe(c, async (stream) => {
      // Without `after`, compute the start position, so that a client which disconnects before the first event can still resume.
      const fresh = topic.durable && after === undefined;
      const start = fresh
        ? (await TopicPositions.of(edge.mesh, topic)).positionOf(
            (await edge.mesh.topics.last(topic, { where }))?.sequence ?? 0,
          )
        : undefined;
      const stop = await topics.follow(name, senderTo(stream), {
        where,
        after,
        onFailed: () => stream.end(), // the client reconnects, and then gets the error
      });
      if (fresh && !c.env.outgoing.headersSent)
        void stream.send(frame(String(start), "position", start));
      return stop;
    });
  });
}
