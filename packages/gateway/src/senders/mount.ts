import { MeshError, quote } from "@plexus/core";
import { frontOf } from "@plexus/mesh";
import { Refusal } from "../base/errors.ts";
import { answerHandshake } from "../http/cloud-events-handshake.ts";
import type { Edge } from "../server/edge.ts";
import { SenderEndpoint } from "./endpoint.ts";
import { REDELIVERY_MS, senderTopics, type Senders } from "./options.ts";

/** Serves `/senders/{name}`. Rejects for a bad secret, or a topic that would forget ids early. */
export async function mountSenders(edge: Edge, senders: Senders): Promise<void> {
  const endpoints = new Map<string, SenderEndpoint>();
  for (const [name, options] of Object.entries(senders)) {
    const endpoint = new SenderEndpoint(edge, name, options);
    endpoints.set(name, endpoint);
    edge.receivers.set(`/senders/${name}`, endpoint);
  }

  for (const topic of senderTopics(senders)) {
    const windowMs = await frontOf(edge.mesh).applyDedupe(topic);
    if (windowMs >= REDELIVERY_MS) continue;
    const text = `gateway.senders: topic ${topic.name} remembers ids for ${windowMs / 1_000} s, and a sender's redeliveries need 4 days. On a secured mesh, pass the gateway's options to gatewayRole() and run plexus auth push. Otherwise raise the topic's keep, or the broker's limit on duplicate_window.`;
    throw new MeshError("INVALID_INPUT", text);
  }

  edge.app.on(["POST", "OPTIONS"], "/senders/:name", (c) => {
    const name = c.req.param("name");
    const endpoint = endpoints.get(name);
    if (!endpoint) throw new Refusal(404, "INVALID_INPUT", `No sender is named ${quote(name)}.`);
    return c.req.method === "POST" ? endpoint.receive(c) : answerHandshake(c);
  });
}
