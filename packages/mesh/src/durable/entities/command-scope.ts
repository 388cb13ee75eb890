import { AsyncLocalStorage } from "node:async_hooks";
import { hash } from "node:crypto";
import {
  MeshError,
  type EffectKey,
  type EffectOptions,
  type Entity,
  type Envelope,
  type RecordedEvent,
} from "@plexus/core";
import type { z } from "zod";
import type { ActiveKey } from "./active-key.ts";
import { Scope, type Context, type TaskContext } from "../../runtime/handler-context.ts";
import type { Logger } from "../../base/log.ts";

/** The context of a command's handler, with the key's state and the `emit` function. Only a durable command records its effects. */
export interface EntityContext<E extends Entity = Entity>
  extends Context, Pick<TaskContext, "effect"> {
  /** The command's id, which stays the same however often the command is sent. */
  readonly id: string;
  readonly key: string;
  /** The key's state, including the events that this command has emitted. Do not mutate it. */
  readonly state: z.output<E["state"]>;
  /** The sequence of the key's last record, or 0 if the key has no records. */
  readonly version: number;
  /**
   * Adds an event, which changes `state` at once. The events of a command are recorded together when its handler returns,
   * and none of them if it throws. Throws `INVALID_INPUT` for data outside its schema.
   */
  emit<K extends keyof E["events"] & string>(event: K, data: z.input<E["events"][K]>): void;
}

const inEffectOf = new AsyncLocalStorage<CommandScope>();

/** The scope of one execution of a command. */
export class CommandScope extends Scope implements EntityContext {
  override readonly id: string;
  readonly key: string;
  readonly version: number;
  readonly events: RecordedEvent[] = [];
  state: unknown;
  readonly #active: ActiveKey;

  constructor(active: ActiveKey, id: string, envelope: Envelope, deadlineMs: number, log: Logger) {
    super(envelope, deadlineMs, log);
    this.id = id;
    this.#active = active;
    this.key = active.key;
    this.version = active.version;
    this.state = active.state;
  }

  /** A command's id is unique only within its key. */
  protected override get workId(): string {
    return hash("sha256", JSON.stringify([this.agent, this.key, this.id]), "hex").slice(0, 32);
  }

  override effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    return super.effect(key, (id) => inEffectOf.run(this, run, id), options);
  }

  emit(name: string, data: unknown): void {
    if (this.canceled) throw this.canceled;
    if (this.recorded && inEffectOf.getStore() === this) {
      const text = `emit(${name}) was called inside an effect, which a later execution skips. Return the value from there, and emit it afterwards.`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
    if (this.ended) {
      throw new MeshError("CONFLICT", `emit(${name}) after the handler of ${this.key} has ended.`, {
        retryable: false,
      });
    }
    const { state, event } = this.#active.apply(this.state, name, data);
    this.state = state;
    this.events.push(event);
  }
}
