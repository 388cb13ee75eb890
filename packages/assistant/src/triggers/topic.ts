import { MeshError, backoffMs, retrying, sleep, type Topic } from "@plexus/core";
import type {
  EventContext,
  Mesh,
  NamedSubscribeOptions,
  StoredEventContext,
  Subscription,
} from "@plexus/mesh";
import type { z } from "zod";
import type { Assistant } from "../assistant.ts";
import { nameOf } from "../client/conversation.ts";
import { deliver, isTransientError, type Mapped } from "./message.ts";

/** Options of `onTopic`: how events become messages, plus the options of a named subscription. */
export interface OnTopicOptions<T extends Topic> extends Omit<
  NamedSubscribeOptions<T["parameters"][number]>,
  "name"
> {
  /** Processes that give the same name share the events. Default `assistant-<name>`. */
  readonly name?: string;
  /** Maps an event to a message, or returns undefined to ignore the event. Also called for redeliveries. */
  readonly message: (value: z.output<T["schema"]>, event: { readonly id: string }) => Mapped;
}

const PAUSES = { firstMs: 100, maxMs: 5_000, factor: 2 };

/**
 * Turns the events of a topic into messages to an assistant. Call it in as many processes as you like: an event starts one turn. The
 * event of a durable topic is acknowledged once its message is stored, and waits for as long as the assistant has no host.
 *
 * @example
 * ```ts
 * import { connect, shutdownSignal, topic } from "plexus";
 * import { onTopic } from "plexus/assistant";
 * import { z } from "zod";
 *
 * const Delays = topic("delays", { schema: z.object({ order: z.string() }), durable: true });
 *
 * await using mesh = await connect();
 * await using delays = await onTopic(mesh, "support", Delays, {
 *   message: ({ order }) => ({ conversation: order, text: `Order ${order} is late.` }),
 * });
 * await shutdownSignal();
 * ```
 */
export async function onTopic<T extends Topic>(
  mesh: Mesh,
  assistant: Assistant | string,
  topic: T,
  options: OnTopicOptions<T>,
): Promise<Subscription> {
  if (topic?.kind !== "topic" || typeof options?.message !== "function") {
    const problem = "onTopic() takes a mesh, an assistant, a topic and { message }, a function.";
    throw new MeshError("INVALID_CONTRACT", problem);
  }
  const target = nameOf(assistant);
  const { message: toMessage, name = `assistant-${target}`, ...rest } = options;
  const source = `${topic.name} ${name}`;

  async function handle(
    value: z.output<T["schema"]>,
    context: EventContext | StoredEventContext,
  ): Promise<void> {
    const { signal } = context;
    const id = "eventId" in context ? context.eventId : context.id;
    const message = await toMessage(value, { id });
    if (message === undefined) return;
    // Retry here: throwing would use up the event's deliveries, so a long outage or a burst would lose the event.
    return retrying(() => deliver(mesh, target, { source, id }, message, signal), {
      when: (error) => !signal.aborted && isTransientError(error),
      pause: (attempt) => sleep(backoffMs(PAUSES, attempt, Math.random), signal),
      onRetry(err, attempt) {
        const about = { err, assistant: target, topic: topic.name, event: id };
        if (attempt === 1) mesh.log.warn(about, `an event waits for assistant ${target}`);
      },
    });
  }

  if (topic.durable) return mesh.subscribe(topic, handle, { ...rest, name });
  const stored = ["from", "maxDeliveries", "ackWait", "retry"].find((option) => option in rest);
  if (stored === undefined) return mesh.subscribe(topic, handle, { ...rest, group: name });
  const problem = `onTopic(): ${stored} needs a durable topic, and ${topic.name} is not durable.`;
  throw new MeshError("INVALID_CONTRACT", problem);
}
