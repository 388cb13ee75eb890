import { MeshError, quote, type Entity } from "@plexus/core";
import type { z } from "zod";
import { CommandContext, type EntityContext } from "../durable/entities/command-context.ts";
import type { TestAttempt } from "./test-attempt.ts";

/** The context of a durable command's handler in a unit test. */
export interface TestEntityContext<E extends Entity = Entity> extends EntityContext<E> {
  /** Returns the data of the emitted events of one type, as the entity's `fold` has got it. */
  emitted<K extends keyof E["events"] & string>(event: K): z.output<E["events"][K]>[];
  /** Like `retry` of a task's context. The next execution begins with the same state as this one. */
  retry(this: void, error?: unknown): TestEntityContext<E>;
}

type Start = Pick<EntityContext, "key" | "version" | "state">;

/** A command's context that keeps its records in memory. */
export class TestCommandContext extends CommandContext implements TestEntityContext {
  readonly #entity: Entity;
  readonly #start: Start;
  readonly #attempt: TestAttempt;

  constructor(entity: Entity, start: Start, attempt: TestAttempt) {
    super(attempt.execution.scope, attempt.log, entity, start);
    this.#entity = entity;
    this.#start = start;
    this.#attempt = attempt;
  }

  emitted(event: string): unknown[] {
    const { name, events, types } = this.#entity;
    this.#attempt.assertSound();
    if (!Object.hasOwn(events, event))
      throw new MeshError("INVALID_INPUT", `Entity ${name} has no event ${quote(event)}.`);
    return this.events.filter(([type]) => type === event).map((one) => types.read(one));
  }

  readonly retry = (error?: unknown): TestEntityContext =>
    new TestCommandContext(this.#entity, this.#start, this.#attempt.next(error));
}
