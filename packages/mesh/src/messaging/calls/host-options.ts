import type { Agent, Capability, Duration, Entity } from "@plexus/core";
import type { z } from "zod";
import type { Context, TaskContext } from "../../runtime/handler-context.ts";
import type { ListenerContext } from "./listener-context.ts";

/** The handler of one capability: a function, or an async generator for a streaming one. */
export type Handler<C extends Capability> = C extends { readonly stream: infer S extends z.ZodType }
  ? (
      input: z.output<C["input"]>,
      context: Context,
    ) => AsyncGenerator<z.input<S>, z.input<C["output"]> | void, unknown>
  : (
      input: z.output<C["input"]>,
      context: C extends { readonly on: object }
        ? ListenerContext
        : C extends { readonly durable: object | true }
          ? TaskContext
          : Context,
    ) => z.input<C["output"]> | Promise<z.input<C["output"]>>;

/** One handler per capability of the contract. */
export type Handlers<A extends Agent | Entity> = HandlersOf<A["capabilities" & keyof A]>;

type HandlersOf<All> = { readonly [K in keyof All]: Handler<Extract<All[K], Capability>> };

/** Options for hosting an agent instance. */
export interface HostOptions {
  /** Requests handled at a time. Default 128. */
  readonly concurrency?: number;
  /** How many requests may wait for a slot. Beyond that, the caller with the most gets `OVERLOADED`. Default: 4 × concurrency. */
  readonly queue?: number;
  /**
   * Tasks executed at a time, in addition to requests. A task that waits for another task or a run does not count. Default: the value of
   * `concurrency`. If you set either option, each `graphTask` capability also follows at most that many runs at a time.
   */
  readonly taskConcurrency?: number;
  /** Share of the work relative to other instances. Default 1. */
  readonly weight?: number;
  /**
   * Makes this instance's version a canary with this share of the agent's work, from 0 to 1, until an operator sets another share. Default:
   * PLEXUS_CANARY, else no canary.
   */
  readonly canary?: number;
  /**
   * How long a drain waits for running handlers before it cancels them. Default 30 s, and up to 5 min for a task that is in the
   * middle of a recorded effect.
   */
  readonly drainTimeout?: Duration;
  /** @internal Called when a drain begins, whoever has asked for it. */
  readonly onDrain?: () => void;
}

/** Controls whether an instance is in the registry and receives tasks. */
export interface Presence {
  /** Leaves the mesh permanently. */
  leave(): Promise<void>;
  /** Leaves the mesh temporarily, because requests cannot reach the instance. */
  pause(): Promise<void>;
  resume(): Promise<void>;
}
