import {
  KINDS,
  MeshError,
  asOwnFailure,
  commandRetry,
  decodeCopy,
  didYouMean,
  fillDefaults,
  patienceOf,
  quote,
  readKey,
  resolveRetry,
  topicKey,
  topicPartition,
  topicSubject,
  type EffectKey,
  type EffectRecord,
  type Entity,
  type RetryPolicy,
  type Topic,
} from "@plexus/core";
import type { z } from "zod";
import type { EmitOptions } from "../base/context.ts";
import type { Logger } from "../base/log.ts";
import { explain } from "../base/schema-issues.ts";
import { commandFailure } from "../durable/entities/command-context.ts";
import type { HandledEvent, ListenerContext } from "../messaging/calls/listener-context.ts";
import { assertEmittable } from "../messaging/topics/emitted-events.ts";
import { jsonEnvelope, jsonMessage } from "../messaging/topics/json-event.ts";
import { eventPayload } from "../messaging/topics/publisher.ts";
import { newId } from "../runtime/runtime.ts";
import { SENDER, TestAttempt, recordOf, type TestWork } from "./test-attempt.ts";
import { TestCommandContext, type TestEntityContext } from "./test-command.ts";
import { DurableContext } from "../messaging/calls/capability-context.ts";
import type { EmittedEvents } from "../runtime/sends/emitted-event.ts";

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
  /** The capability's `durable.retry`, by which `context.retry(error)` decides. */
  readonly retry?: RetryPolicy;
  /** True for a task that a program has submitted, which does not wait out an outage by default. */
  readonly awaited?: boolean;
}

/** The options of `testContext` for a command of an entity. */
export interface TestEntityOptions<E extends Entity = Entity> extends Pick<
  TestContextOptions,
  "records" | "attempt" | "principal" | "signal"
> {
  readonly entity: E;
  /** The state before the command. Default: the entity's initial state. */
  readonly state?: z.input<E["state"]> | z.output<E["state"]>;
  /** Default "test". */
  readonly key?: string;
  /** Default 0. */
  readonly version?: number;
  /** The command whose `retry` policy counts. Default: that of the entity. */
  readonly command?: keyof E["commands"] & string;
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
  /**
   * Returns the context of the next attempt, which has the same id and all records so far. Given
   * the handler's error, it does what a host does: a wait repeats the attempt, and work that is
   * given up throws the error.
   */
  retry(this: void, error?: unknown): TestContext;
}

const SHARED_OPTIONS = ["records", "attempt", "principal", "signal"];
const TASK_OPTIONS = ["event", "retry", "awaited"];
const ENTITY_OPTIONS = ["entity", "state", "key", "version", "command"];

/** Makes the context of a durable command, whose `emit` validates and folds as a host does. */
export function testContext<E extends Entity>(options: TestEntityOptions<E>): TestEntityContext<E>;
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
export function testContext(options?: TestContextOptions): TestContext;
export function testContext(
  options: TestContextOptions | TestEntityOptions = {},
): TestContext | TestEntityContext {
  const known = [...SHARED_OPTIONS, ...("entity" in options ? ENTITY_OPTIONS : TASK_OPTIONS)];
  const unknown = Object.keys(options).find((option) => !known.includes(option));
  if (unknown !== undefined) refuse(`has no option ${unknown}.${didYouMean(unknown, known)}`);
  return "entity" in options ? commandContext(options) : taskContext(options);
}

function taskContext(options: TestContextOptions): TestContext {
  const { retry, awaited } = options;
  const attempt = firstAttempt(options, {
    patience: patienceOf(awaited ? "submitter" : "nobody", resolveRetry(retry)),
    failure: (thrown) => ({ ...thrown, error: asOwnFailure(thrown.error), answerable: true }),
  });
  const event = { id: newId(), key: "", sequence: 1, storedAt: Date.now(), ...options.event };
  return new TestTaskContext(event, attempt);
}

function commandContext(options: TestEntityOptions): TestEntityContext {
  const { entity, command, key = "test", version = 0 } = options;
  if (entity?.kind !== "entity") refuse("takes the result of entity() as its entity.");
  if (command !== undefined && !Object.hasOwn(entity.commands, command))
    refuse(`finds no command ${quote(command)} in entity ${entity.name}.`);
  const state = options.state === undefined ? entity.initial(key) : stateOf(entity, options.state);
  const patience = patienceOf("nobody", commandRetry(entity, command ?? ""));
  const attempt = firstAttempt(options, { patience, failure: commandFailure });
  return new TestCommandContext(entity, { key, version, state }, attempt);
}

function stateOf({ name, state }: Entity, given: unknown): unknown {
  const parsed = state.safeParse(given);
  if (!parsed.success) refuse(`has a state that ${name} refuses: ${explain(parsed.error)}`);
  return parsed.data;
}

function firstAttempt(
  { records = [], attempt = 1, principal, signal }: TestContextOptions,
  rules: Pick<TestWork, "patience" | "failure">,
): TestAttempt {
  if (!Number.isInteger(attempt) || attempt < 1) refuse("takes an attempt from 1.");
  const origin = { principal, sender: SENDER, trace: undefined, lineage: 0, depth: 0 };
  const past = { attempt, records: givenRecords(records), history: [], now: Date.now() };
  return new TestAttempt({ ...rules, signal, handled: { id: newId(), ...origin } }, past);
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

/** A task's context that keeps its records and events in memory. */
class TestTaskContext extends DurableContext implements TestContext {
  readonly event: HandledEvent;
  readonly #attempt: TestAttempt;
  readonly #events: TestContext["events"][number][];

  constructor(event: HandledEvent, attempt: TestAttempt) {
    const { log } = attempt;
    const events: TestContext["events"][number][] = [];
    const emitted: Pick<EmittedEvents, "prepare"> = {
      prepare(topic, value, options = {}) {
        assertEmittable(topic, options);
        const payload = asStored(topic, value, options.key, log);
        const read = topic.schema.parse(decodeCopy(payload));
        events.push({ topic: topic.name, value: read, ...options });
        const { schema: _schema, key: _key, ...stored } = topic;
        return { topic: stored, subject: topic.name, payload };
      },
    };
    super(attempt.execution.scope, { log, emitted }, undefined);
    this.event = event;
    this.#attempt = attempt;
    this.#events = events;
  }

  get events(): TestContext["events"] {
    this.#attempt.assertSound();
    return [...this.#events];
  }

  emitted<T extends Topic>(topic: T): z.output<T["schema"]>[] {
    if (topic?.kind !== "topic") refuse("shows events by their topic, as in emitted(Replies).");
    const own = this.events.filter((event) => event.topic === topic.name);
    return own.map(({ value }) => value as z.output<T["schema"]>);
  }

  protected override async sleepUntil(): Promise<void> {
    // A test skips the time.
  }

  readonly retry = (error?: unknown): TestContext =>
    new TestTaskContext(this.event, this.#attempt.next(error));
}
