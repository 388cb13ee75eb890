import {
  MAX_VALUE_BYTES,
  MeshError,
  currentWork,
  encodePayload,
  keyOption,
  readKey,
  toMs,
  type Duration,
  type EffectKey,
  type Topic,
  type Agent,
  type Capability,
  type Scope,
} from "@plexus/core";
import { sleepUntil } from "../../runtime/executor/sleep.ts";
import { HandlerContext, type TaskContext } from "../../runtime/handler-context.ts";
import type { Logger } from "../../base/log.ts";
import type { EmitOptions } from "../../base/context.ts";
import type { EmittedEvent, EmittedEvents } from "../../runtime/sends/emitted-event.ts";

/** The hosted capability whose handler has a context. */
export interface Hosted {
  readonly contract: Agent;
  readonly capability: Capability;
  /** The `Mesh` that hosts the capability. */
  readonly mesh: object;
}

/** The context of a capability's handler. */
export class CapabilityContext extends HandlerContext {
  /** Undefined in a unit test. */
  readonly hosted: Hosted | undefined;

  constructor(scope: Scope, log: Logger, hosted: Hosted | undefined) {
    super(scope, log);
    this.hosted = hosted;
  }
}

/** The context of a durable capability's handler, in a task or in a direct call. It collects what the handler emits. */
export class DurableContext extends CapabilityContext implements TaskContext {
  readonly #publisher: Pick<EmittedEvents, "prepare">;
  readonly #maxBytes: number;
  #emitted: EmittedEvent[] | undefined;
  #emittedBytes = 0;
  #collecting = true;

  /** @param maxBytes the size of the one value in which a task stores its events and its output */
  constructor(
    scope: Scope,
    { log, emitted }: { readonly log: Logger; readonly emitted: Pick<EmittedEvents, "prepare"> },
    hosted: Hosted | undefined,
    maxBytes = MAX_VALUE_BYTES,
  ) {
    super(scope, log, hosted);
    this.#publisher = emitted;
    this.#maxBytes = maxBytes;
  }

  emit(topic: Topic, value: unknown, options?: EmitOptions): void {
    const { scope } = this;
    if (scope.canceled) throw scope.canceled;
    if (!this.#collecting || scope.ended) {
      const text = `context.emit() was called after the handler had ended. Await the work that emits, or use mesh.publish().`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    if (scope.effectKeys.length > 0 || currentWork().step?.run !== undefined) {
      const text = `context.emit() was called inside an effect or a node, which a later execution skips, so the event could be lost. Return the value from there, and emit it afterwards.`;
      throw new MeshError("INVALID_INPUT", text);
    }
    const event = this.#publisher.prepare(topic, value, options);
    const { payload, ...rest } = event;
    const bytes = this.#emittedBytes + payload.length + encodePayload(rest).length;
    if (bytes > this.#maxBytes) {
      const text = `The events that one handler emits may have 128 MiB together with its output, and this event of ${topic.name} exceeds that. Divide the work, or use mesh.publish() with an id for each event.`;
      throw new MeshError("MESSAGE_TOO_LARGE", text);
    }
    this.#emittedBytes = bytes;
    (this.#emitted ??= []).push(event);
  }

  /** @param onWait is called if the time is not over yet */
  async sleep(key: EffectKey | string, duration: Duration, onWait?: () => void): Promise<void> {
    const ms = toMs(duration);
    const given = keyOption(key)!;
    // The prefix keeps a sleep apart from an effect that has the same key.
    const name = `sleep:${readKey(given).name}`;
    const [, ...ids] = given;
    const dueAt = await this.effect([name, ...ids], () => Date.now() + ms);
    if (dueAt > Date.now()) await this.sleepUntil(dueAt, onWait);
    this.scope.slept(ms);
    currentWork().noteProgress(dueAt);
  }

  protected sleepUntil(dueAt: number, onWait?: () => void): Promise<void> {
    onWait?.();
    return sleepUntil(currentWork(), this.scope, dueAt);
  }

  /** Refuses further events, and returns those so far. Undefined if there are none. */
  takeEmitted(): EmittedEvent[] | undefined {
    const emitted = this.#emitted;
    this.#collecting = false;
    this.#emitted = undefined;
    return emitted;
  }
}
