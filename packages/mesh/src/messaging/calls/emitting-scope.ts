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
} from "@plexus/core";
import { sleepUntil } from "../../runtime/attempts/sleep.ts";
import { Scope, type Handled, type TaskContext } from "../../runtime/handler-context.ts";
import type { Logger } from "../../base/log.ts";
import type { EmitOptions } from "../../base/context.ts";
import type { EmittedEvent, EmittedEvents } from "../../runtime/sends/emitted-event.ts";

/** The scope of a durable capability's handler, in a task or in a direct call. It collects what the handler emits. */
export class EmittingScope extends Scope implements TaskContext {
  readonly #publisher: Pick<EmittedEvents, "prepare">;
  readonly #maxBytes: number;
  #emitted: EmittedEvent[] | undefined;
  #emittedBytes = 0;
  #collecting = true;

  /** @param maxBytes the size of the one value in which a task stores its events and its output */
  constructor(
    envelope: Handled,
    deadlineMs: number,
    log: Logger,
    publisher: Pick<EmittedEvents, "prepare">,
    maxBytes = MAX_VALUE_BYTES,
  ) {
    super(envelope, deadlineMs, log);
    this.#publisher = publisher;
    this.#maxBytes = maxBytes;
  }

  emit(topic: Topic, value: unknown, options?: EmitOptions): void {
    if (this.canceled) throw this.canceled;
    if (!this.#collecting || this.ended) {
      const text = `context.emit() was called after the handler had ended. Await the work that emits, or use mesh.publish().`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    if (this.effectKey !== undefined || currentWork().step?.run !== undefined) {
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
    this.slept(ms);
    currentWork().noteProgress(dueAt);
  }

  protected sleepUntil(dueAt: number, onWait?: () => void): Promise<void> {
    onWait?.();
    return sleepUntil(currentWork(), this, dueAt);
  }

  /** Refuses further events, and returns those so far. Undefined if there are none. */
  takeEmitted(): EmittedEvent[] | undefined {
    const emitted = this.#emitted;
    this.#collecting = false;
    this.#emitted = undefined;
    return emitted;
  }

  /** The idempotency key of this handler's effect whose function is running, if one is. */
  override get effectKey(): string | undefined {
    return this.effectKeys[0];
  }
}
