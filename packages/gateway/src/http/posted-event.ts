import { unescape } from "node:querystring";
import { MeshError } from "@plexus/core";
import { z } from "zod";
import { Refusal } from "../base/errors.ts";
import type { PostedEvent } from "../facade/topics.ts";
import type { Exchange } from "../server/edge.ts";
import { readJson } from "../server/exchange.ts";
import { idempotencyKey } from "./request.ts";

const ATTRIBUTES = ["specversion", "id", "source", "type"];
const text = z.string().min(1);
const CloudEvent = z.object({
  specversion: z.literal("1.0"),
  id: text,
  source: text,
  type: text,
  data: z.unknown().optional(),
  data_base64: z.null("send the event's value as JSON in data").optional(),
});

/** Reads a request as plain JSON, or as a CloudEvent 1.0 in the structured or binary mode of its HTTP binding. Throws for a batch. */
export function postedEvent(c: Exchange): PostedEvent {
  const type = c.req.header("content-type")?.toLowerCase() ?? "";
  if (type.startsWith("application/cloudevents-batch"))
    throw new Refusal(415, "INVALID_INPUT", "Send one CloudEvent in each request, not a batch.");
  const [body, key] = [readJson(c), idempotencyKey(c)];
  if (type.startsWith("application/cloudevents")) return { ...unwrap(body), key };
  const attributes = ATTRIBUTES.flatMap((name) => {
    const value = c.req.header(`ce-${name}`);
    return value === undefined ? [] : [[name, unescape(value)]];
  });
  if (attributes.length > 0)
    return { ...unwrap({ ...Object.fromEntries(attributes), data: body }), key };
  if (body !== undefined) return { json: body, key };
  throw new MeshError("INVALID_INPUT", "The body is empty. Send the event as JSON.");
}

function unwrap(event: unknown): PostedEvent {
  const { data, error } = CloudEvent.safeParse(event);
  if (data) return { json: data.data, origin: [data.source, data.id] };
  const { path, message } = error.issues[0]!;
  throw new MeshError("INVALID_INPUT", `${["CloudEvent", ...path].join(".")}: ${message}.`);
}
