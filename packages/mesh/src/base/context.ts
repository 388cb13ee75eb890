import type { Duration, EffectKey, EffectOptions, Topic } from "@plexus/core";
import type { z } from "zod";
import type { Logger } from "./log.ts";

/** The context argument of a handler, which describes the call or event being handled. */
export interface Context {
  /** Id of the message being handled (ULID). */
  readonly id: string;
  /** The instance or client that sent the message. */
  readonly sender: string;
  /** The name in the sender's identity, verified by the message's signature. Undefined if the message was not signed. */
  readonly principal?: string | undefined;
  /** Fires when the caller times out or cancels, and at shutdown. Pass it to any API that accepts a signal. */
  readonly signal: AbortSignal;
  /** Milliseconds left, or undefined if there is no deadline. A default deadline is extended while the handler waits for a model. */
  readonly timeLeftMs: number | undefined;
  /** W3C trace id (32 hex digits): the same for everything one root message caused. */
  readonly traceId: string;
  readonly log: Logger;
}

/** The context argument of a durable capability's handler. In a direct call there is one attempt, and effects are not recorded. */
export interface TaskContext extends Context {
  /** Which attempt of the task this is, from 1. */
  readonly attempt: number;
  /** Reports the task's progress, from 0 to 1, to callers that follow the task. */
  progress(fraction: number, note?: string): void;
  /**
   * Adds an event for a durable topic. The events are published once, in the order of the calls, if the handler succeeds, and otherwise
   * not at all. The value is validated and copied now, so this throws `INVALID_INPUT` or `MESSAGE_TOO_LARGE`. It also throws inside an
   * effect's function, and after the handler has ended. A direct call publishes the events before it answers, and records nothing.
   */
  emit<T extends Topic>(topic: T, value: z.input<T["schema"]>, options?: EmitOptions): void;
  /**
   * Waits until `duration` after the first execution came to this key, so a restart does not start
   * the time again. The task holds no slot meanwhile, and its `timeout` is paused.
   */
  sleep(key: EffectKey | string, duration: Duration): Promise<void>;
  /**
   * An effect whose recorded result is parsed with `schema` in each execution. A result that does not fit fails the work with
   * `INVALID_OUTPUT`, even if you catch the error, and the effect does not run again.
   */
  effect<T>(
    key: EffectKey | string,
    run: (idempotencyKey: string) => unknown,
    options: { readonly schema: z.ZodType<T> },
  ): Promise<T>;
  /**
   * Runs `run` and records its result under `key`, such as `["charge", order.id]`, unless an earlier execution has recorded one. The key
   * alone identifies the effect. Using it twice in one execution fails the task with `INVALID_CONTRACT`, unless the first call has thrown.
   *
   * If the process dies between running and recording, the effect runs again. So pass the argument of `run`, which is the same in every
   * execution, to any API that accepts an idempotency key. The result always comes as it was recorded: bytes are a Buffer, and `undefined`
   * in a list is null. A string is a key of one part.
   */
  effect<T>(
    key: EffectKey | string,
    run: (idempotencyKey: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T>;
}

/** Options of `context.emit`. */
export interface EmitOptions {
  /** The partition key, which overrides the contract's `key`. */
  readonly key?: string;
  /** Starts a new chain of messages, instead of continuing the running handler's chain. Default false. */
  readonly detached?: boolean;
}
