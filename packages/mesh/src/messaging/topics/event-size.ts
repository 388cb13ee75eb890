import {
  KINDS,
  MeshError,
  fillDefaults,
  topicSubject,
  ulidToTraceparent,
  type Topic,
} from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import { newId } from "../../runtime/runtime.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import { headerBytes } from "../../transport/jetstream/jetstream.ts";
import { jsonMessage } from "./json-event.ts";
import { eventPayload } from "./publisher.ts";
import type { TopicServices } from "./services.ts";
import { HEADER_BYTES } from "./writer.ts";

/** Throws `MESSAGE_TOO_LARGE` if an event is too large to publish outside a handler. */
export async function assertEventFits(
  services: TopicServices,
  topic: Topic,
  value: unknown,
): Promise<void> {
  const { runtime, store } = services;
  if (topic.stream) await services.retryUntilDecided(() => store.open(topic));
  const id = newId();
  const fields = {
    kind: KINDS.event,
    id,
    sender: runtime.client,
    name: topic.name,
    sentAt: nowUs(),
    seq: 2 ** 31,
    trace: ulidToTraceparent(id),
    payload: eventPayload(topic, fillDefaults(topic.schema, value)?.value ?? value, runtime.log),
  };
  const { data, headers } = topic.subject
    ? jsonMessage(topic, topicSubject(topic, value), fields)
    : { data: envelopeBytes(fields), headers: {} };
  const bytes = data.length + headerBytes(headers);
  const limits = {
    "the broker's max_payload": runtime.link.maxPayload - (topic.durable ? HEADER_BYTES : 0),
    "the stream's max_msg_size": store.maxMessageBytes(topic) - headerBytes({ "Nats-Msg-Id": id }),
  };
  for (const [setting, limit] of Object.entries(limits)) {
    if (bytes <= limit) continue;
    const text = `Topic ${topic.name}: ${bytes} bytes do not fit the limit of ${limit}. Send a reference, or raise ${setting}.`;
    throw new MeshError("MESSAGE_TOO_LARGE", text);
  }
}
