import { MeshError, quote, topicKey, type Topic, type Work } from "@plexus/core";
import { z } from "zod";
import type { EmitOptions } from "../../base/context.ts";
import type {
  Emitted,
  EmittedEvent,
  EmittedEvents,
  Lineages,
} from "../../runtime/sends/emitted-event.ts";
import type { DurablePublisher } from "./durable-publisher.ts";
import type { Chains } from "../../runtime/message-chains.ts";

const ANY = z.unknown();
const OPTIONS = new Map([
  ["key", "string"],
  ["detached", "boolean"],
]);

/** The emitted events on one subject, and those of them that the topic held at a time, in ms since the epoch. */
interface Checked {
  at: number;
  readonly ids: Set<string>;
  readonly stored: Set<string>;
}

/** Publishes what handlers emit through the publishers of durable topics. */
export class EmittedEventPublisher implements EmittedEvents {
  readonly #publisher: (topic: Topic) => DurablePublisher;
  readonly #chains: () => Chains;
  /** For each contract: its publisher, and the form in which an outbox stores it. */
  readonly #prepared = new WeakMap<
    Topic,
    { readonly publisher: DurablePublisher; readonly stored: EmittedEvent["topic"] }
  >();

  constructor(chains: () => Chains, publisher: (topic: Topic) => DurablePublisher) {
    this.#chains = chains;
    this.#publisher = publisher;
  }

  assertUsable(topic: Topic): Promise<void> {
    return this.#publisher(topic).assertUsable();
  }

  prepare(topic: Topic, value: unknown, options: EmitOptions = {}): EmittedEvent {
    assertEmittable(topic, options);
    const { publisher, stored } = this.#prepared.getOrInsertComputed(topic, () => {
      const { schema: _schema, key: _key, ...plain } = topic;
      return { publisher: this.#publisher(topic), stored: { ...plain, description: "" } };
    });
    const { subject, payload, filled } = publisher.prepare(value, options.key);
    const orderKey = options.key ?? topicKey(topic, value);
    return { ...options, subject, payload, filled, orderKey, topic: stored };
  }

  async admit(work: Work, events: readonly EmittedEvent[], admitted: boolean): Promise<Lineages> {
    const chains = this.#chains();
    const lineages = events.map(({ topic, detached }) =>
      chains.inherit(work, topic.name, undefined, 0, { admitted, detached }),
    );
    // The events that stay in the chain all have the same budgets.
    const chained = lineages.filter((_, index) => !events[index]?.detached);
    if (!admitted) await chains.charge(work, chained[0], chained.length);
    return lineages;
  }

  async *publish(
    work: Work,
    { prefix, at, events }: Emitted,
    lineages: Lineages,
    from: number,
  ): AsyncGenerator<number> {
    const subjects = new Map<string, Checked>();
    const unchecked = (): Checked => ({ at, ids: new Set(), stored: new Set() });
    for (const [index, { subject }] of events.entries())
      subjects.getOrInsertComputed(subject, unchecked).ids.add(`${prefix}:${index}`);

    for (const [index, event] of events.entries()) {
      if (index < from) continue;
      const id = `${prefix}:${index}`;
      const publisher = this.#publisher({ ...event.topic, schema: ANY });
      const checked = subjects.getOrInsertComputed(event.subject, unchecked);
      await check(work, publisher, event.subject, checked);
      // In a batch, the broker could refuse one event and store the next. So each event waits for the one before.
      if (!checked.stored.has(id)) await publisher.publishEmitted(work, event, id, lineages[index]);
      yield index + 1;
    }
  }
}

/** Looks for events that another execution has published so long ago that the broker would not drop their copies. */
async function check(work: Work, publisher: DurablePublisher, subject: string, checked: Checked) {
  const found = await publisher.forgottenIds(work, subject, checked.ids, checked.at);
  if (found === undefined) return;
  for (const id of found.keys()) checked.stored.add(id);
  checked.at = Date.now(); // from the end of the search, or a slow one would be due again after each event
}

/** Throws if `context.emit` does not take this topic or these options. */
export function assertEmittable(topic: Topic, options: EmitOptions): void {
  assertDurable(topic);
  assertOptions(options);
}

function assertDurable(topic: Topic): void {
  if (topic?.kind !== "topic")
    throw new MeshError("INVALID_CONTRACT", "context.emit() takes a contract made by topic().");
  if (topic.durable !== undefined) return;
  const text = `Topic ${topic.name} is not declared durable, so context.emit() cannot publish on it once. Declare it \`durable: true\`, or use mesh.publish().`;
  throw new MeshError("INVALID_CONTRACT", text);
}

function assertOptions(options: EmitOptions): void {
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || typeof value === OPTIONS.get(name)) continue;
    const text = `context.emit() takes the options key (a string) and detached (a boolean), not ${name}: ${quote(value)}. Use mesh.publish() with an id for other options.`;
    throw new MeshError("INVALID_INPUT", text);
  }
}
