import type { Duration, EffectKey, EffectOptions } from "@plexus/core";
import type { z } from "zod";

/** The second argument of a router, after the state. */
export interface RouteContext {
  readonly thread: string;
  readonly run: string;
  readonly step: number;
  /** How often the routed node has executed in this run, including this time. Use it to bound a loop. */
  readonly visits: number;
  readonly signal: AbortSignal;
}

/** The logger of a node. Each method takes fields and a message, as in pino. */
export type NodeLog = Readonly<
  Record<"debug" | "info" | "warn" | "error", (fields: object, text: string) => void>
>;

/** The option that all waits of a node take. */
export interface WaitOptions {
  /**
   * Identifies the wait, as a key identifies an effect: `["approve", order.id]`. Using a key twice in one execution fails the node.
   * Default: the wait's kind, which includes an event's name, and a question's value, `name` and
   * `input`. So a node needs keys if it sleeps twice, or asks the same question twice.
   */
  readonly key?: EffectKey | undefined;
}

/** Options of `ctx.interrupt`. */
export interface QuestionOptions extends WaitOptions {
  /** For a question without a key: the item that it is about, as plain data. */
  readonly input?: unknown;
  /** How long the question stays open, counted from when it was first asked. Default: no timeout. */
  readonly timeout?: Duration | undefined;
  /** For a question without a key: distinguishes it from other questions of the node that have the same value. */
  readonly name?: string | undefined;
  /** With `"caller"`, a gateway lets the caller of the run's task read and answer. Default: staff. */
  readonly for?: "caller" | "staff" | undefined;
}

/**
 * The second argument of a node, after its input. A node that waits (`interrupt`, `sleep`, `waitFor`, `until`) stops executing. When the
 * wait is over, the node runs again from the start, and its earlier waits immediately return their recorded results. An answer applies only
 * to a question with the same value. Wrap side effects and non-deterministic code in {@link NodeContext.effect}.
 */
export interface NodeContext extends RouteContext {
  readonly node: string;
  /** The attempt number, from 1. Increases with each retry by the retry policy, and when the failed run is retried. */
  readonly attempt: number;
  /** An idempotency key: the same for all attempts of this execution, and different for every other execution. */
  readonly execution: string;
  /** The log of the graph's host, with the fields `graph`, `thread`, `run` and `node`. */
  readonly log: NodeLog;
  /** Fires on cancellation, timeout of the attempt, or failure of another node in the same step. */
  readonly signal: AbortSignal;
  /**
   * Asks a person, and returns the answer that `invoke(new Command({ resume }))` brings. An answer that does not match `schema`
   * is refused, and the question stays open. Returns undefined if `timeout` passes first.
   */
  interrupt<Answer = unknown>(
    question: unknown,
    schema: z.ZodType<Answer> | undefined,
    options: QuestionOptions & { readonly timeout: Duration },
  ): Answer | undefined;
  interrupt<Answer = unknown>(
    question: unknown,
    schema?: z.ZodType<Answer>,
    options?: QuestionOptions & { readonly timeout?: undefined },
  ): Answer;
  /** Suspends the node until `duration` has passed since the first call. */
  sleep(duration: Duration, options?: WaitOptions): void;
  /** Returns the next event with this name (see `graph.signal`) that `when` accepts, or undefined if `timeout` passes first. */
  waitFor<Value = unknown>(
    event: string,
    options?: WaitOptions & {
      readonly when?: (value: Value) => boolean;
      readonly timeout?: Duration;
    },
  ): Value | undefined;
  /**
   * Polls the condition, immediately and then at intervals of `every` (default 1 s), until it holds or `timeout` passes. Returns whether
   * the condition holds.
   */
  until(
    condition: () => boolean | Promise<boolean>,
    options: WaitOptions & { readonly every?: Duration; readonly timeout: Duration },
  ): Promise<boolean>;
  until(
    condition: () => boolean | Promise<boolean>,
    options?: WaitOptions & { readonly every?: Duration; readonly timeout?: undefined },
  ): Promise<void>;
  /**
   * An effect whose recorded result is parsed with `schema` in each execution. A result that does not fit fails the node with
   * `INVALID_OUTPUT`, even if you catch the error, and the effect does not run again.
   */
  effect<Value>(
    key: EffectKey | string,
    run: (idempotencyKey: string) => unknown,
    options: { readonly schema: z.ZodType<Value> },
  ): Promise<Value>;
  /**
   * Calls `run` and records the result under `key`, such as `["charge", order.id]`. Later attempts of this execution get the recorded
   * result instead. Using a key twice in one attempt fails the node, unless the first call has thrown. If the process dies during `run`,
   * `run` is called again, so pass its argument to services that accept an idempotency key. A string is a key of one part.
   */
  effect<Value>(
    key: EffectKey | string,
    run: (idempotencyKey: string) => Value | Promise<Value>,
    options?: EffectOptions,
  ): Promise<Value>;
  /** Sends a value to callers that stream the run in mode `custom`. The value is not recorded. */
  emit(value: unknown): void;
  /** Sends a piece of a model's answer to callers that stream the run in mode `tokens`. The text is not recorded. */
  token(text: string): void;
}
