import {
  Effects,
  KINDS,
  MeshError,
  UnrecordedEffects,
  asRecorded,
  canceledError,
  decodeCopy,
  didYouMean,
  encodeEffectResult,
  fillDefaults,
  quote,
  readKey,
  topicKey,
  topicPartition,
  topicSubject,
  type EffectKey,
  type EffectOptions,
  type EffectRecord,
  type NewEffect,
  type RecordOrigin,
  type Topic,
} from "@plexus/core";
import type { z } from "zod";
import type { EmitOptions } from "../base/context.ts";
import { createLogger, type Logger } from "../base/log.ts";
import { EmittingScope } from "../messaging/calls/emitting-scope.ts";
import type { HandledEvent, ListenerContext } from "../messaging/calls/listener-context.ts";
import { assertEmittable } from "../messaging/topics/emitted-events.ts";
import { jsonEnvelope, jsonMessage } from "../messaging/topics/json-event.ts";
import { eventPayload } from "../messaging/topics/publisher.ts";
import { newId } from "../runtime/runtime.ts";

/** The options of `testContext`. */
export interface TestContextOptions {
  /** Pairs of an effect's key and its recorded result. These effects do not run. */
  readonly records?: readonly (readonly [key: EffectKey, result: unknown])[];
  /** Fields of `context.event`. Default: a new id, the key "", the sequence 1 and the present. */
  readonly event?: Partial<HandledEvent>;
  /** Default 1. */
  readonly attempt?: number;
  /** Default: none, as for a message that was not signed. */
  readonly principal?: string;
  /** Cancels the handler when it fires. */
  readonly signal?: AbortSignal;
}

/**
 * The context of a task's or a listener's handler in a unit test. If the handler has caught an
 * error that would fail its task anyway, as for a repeated key, each member below throws it.
 */
export interface TestContext extends ListenerContext {
  /** All emitted events in order, with their options. A task publishes them if it succeeds. */
  readonly events: readonly (EmitOptions & { readonly topic: string; readonly value: unknown })[];
  /** Returns the values that were emitted on one topic, as its listeners would get them. */
  emitted<T extends Topic>(topic: T): z.output<T["schema"]>[];
  /** Returns the context of the next attempt, which has the same id and all records so far. */
  retry(): TestContext;
}

const OPTIONS = ["records", "event", "attempt", "principal", "signal"];
const SENDER = "test";
const NEEDS_KEY =
  'Only a broker replays the string form of effect. Give the effect a key, as in effect(["ask"], …).';

/**
 * Makes a context with which a test calls a handler without a broker. Effects and `emit` follow the
 * rules of a task, but only a broker limits an event's size. Throws `INVALID_INPUT`.
 *
 * @example
 * ```ts
 * import assert from "node:assert/strict";
 * import type { TaskContext } from "plexus";
 * import { testContext } from "plexus/testing";
 *
 * const price = (item: string, context: TaskContext) =>
 *   context.effect(["price", item], () => Math.random());
 *
 * assert.equal(await price("lamp", testContext({ records: [[["price", "lamp"], 40]] })), 40);
 * ```
 */
export function testContext(options: TestContextOptions = {}): TestContext {
  const unknown = Object.keys(options).find((option) => !OPTIONS.includes(option));
  if (unknown !== undefined) refuse(`has no option ${unknown}.${didYouMean(unknown, OPTIONS)}`);
  const { records = [], attempt = 1 } = options;
  if (!Number.isInteger(attempt) || attempt < 1) refuse("takes an attempt from 1.");
  const event = { id: newId(), key: "", sequence: 1, storedAt: Date.now(), ...options.event };
  return new TestScope({ ...options, id: newId(), attempt, event }, givenRecords(records));
}

function refuse(problem: string): never {
  throw new MeshError("INVALID_INPUT", `testContext() ${problem}`);
}

function arePairs(list: unknown): boolean {
  return Array.isArray(list) && list.every((pair) => Array.isArray(pair) && pair.length === 2);
}

function givenRecords(pairs: NonNullable<TestContextOptions["records"]>): EffectRecord[] {
  if (!arePairs(pairs))
    refuse('takes records as a list of pairs, such as [[["charge", "A7"], receipt]].');
  const ids = new Set<string>();
  return pairs.map(([key, result], order) => {
    const { id, name, input } = readKey(key);
    if (ids.has(id)) refuse(`has two records for the key ${quote(key)}.`);
    ids.add(id);
    return recordOf(id, result, { name, input, order });
  });
}

function recordOf(name: string, result: unknown, origin: RecordOrigin | undefined): EffectRecord {
  const stored = encodeEffectResult(origin?.name ?? name, result, asRecorded);
  return { name, origin, value: () => asRecorded(stored) };
}

/** Checks and encodes an event as a publisher does, and returns what a reader would parse. */
function asStored(topic: Topic, value: unknown, key: string | undefined, log: Logger): Uint8Array {
  const whole = fillDefaults(topic.schema, value)?.value ?? value;
  const payload = new Uint8Array(eventPayload(topic, whole, log));
  const subject = topicSubject(topic, value);
  topicPartition(topic, whole, subject, key ?? topicKey(topic, value));
  if (topic.subject === undefined) return payload;
  const fields = { kind: KINDS.event, id: newId(), sender: SENDER, name: "", sentAt: 0, payload };
  const message = { ...jsonMessage(topic, subject, fields), header: () => undefined };
  return jsonEnvelope(topic, message, fields.id, 0).payload;
}

type Execution = TestContextOptions & { id: string; attempt: number; event: HandledEvent };

/** A task's scope that keeps its records and events in memory. */
class TestScope extends EmittingScope implements TestContext {
  readonly event: HandledEvent;
  readonly #execution: Execution;
  readonly #records: EffectRecord[];
  readonly #events: TestContext["events"][number][];
  readonly #effects: Effects;
  readonly #isReplayed: boolean;

  constructor(execution: Execution, earlier: readonly EffectRecord[]) {
    const { id, principal, signal } = execution;
    const log = createLogger({ client: SENDER });
    const events: TestContext["events"][number][] = [];
    const handled = { id, principal, sender: SENDER, trace: undefined, lineage: 0, depth: 0 };
    super(handled, Infinity, log, {
      prepare(topic, value, options = {}) {
        assertEmittable(topic, options);
        const payload = asStored(topic, value, options.key, log);
        const read = topic.schema.parse(decodeCopy(payload));
        events.push({ topic: topic.name, value: read, ...options });
        return { topic, subject: topic.name, payload };
      },
    });
    this.event = execution.event;
    this.#execution = execution;
    this.#records = [...earlier];
    this.#events = events;
    this.#isReplayed = earlier.length > 0;
    this.#effects = new Effects({
      earlier: () => earlier,
      copy: asRecorded,
      stringForm: ({ enclosing }) =>
        new UnrecordedEffects({ owner: log, warn: (text) => log.warn({}, text) }, enclosing),
    });
    const cancel = () => this.cancel(canceledError("The test has canceled the task."));
    if (signal?.aborted) cancel();
    else signal?.addEventListener("abort", cancel, { once: true });
  }

  override get attemptNumber(): number {
    return this.#execution.attempt;
  }

  get events(): TestContext["events"] {
    if (this.#effects.broken) throw this.#effects.broken;
    return [...this.#events];
  }

  emitted<T extends Topic>(topic: T): z.output<T["schema"]>[] {
    if (topic?.kind !== "topic") refuse("shows events by their topic, as in emitted(Replies).");
    const own = this.events.filter((event) => event.topic === topic.name);
    return own.map(({ value }) => value as z.output<T["schema"]>);
  }

  retry(): TestContext {
    if (this.#effects.broken) throw this.#effects.broken;
    return new TestScope({ ...this.#execution, attempt: this.attemptNumber + 1 }, this.#records);
  }

  override effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    if (typeof key === "string" && this.#isReplayed)
      this.#effects.stop(new MeshError("INVALID_CONTRACT", NEEDS_KEY));
    return this.#effects.effect(key, this.asEffect(run), (one) => this.#carryOut(one), options);
  }

  async #carryOut(effect: NewEffect): Promise<unknown> {
    const result = await effect.run(`${this.id}:${effect.id}`);
    const record = recordOf(effect.id, result, effect.finished?.());
    this.#records.push(record);
    return record.value();
  }
}
