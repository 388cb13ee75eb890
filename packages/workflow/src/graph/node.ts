import {
  MeshError,
  mayRetry,
  resolveRetry,
  toMs,
  type Duration,
  type RetryPolicy,
} from "@plexus/core";
import type { z } from "zod";
import type { Channels, StateOf, UpdateOf } from "../model/channel.ts";
import type { Command } from "../model/command.ts";
import type { NodeContext } from "../model/context.ts";
import type { CachePlan, NodePlan } from "../model/plan.ts";

/** The return value of a node: channel updates, a {@link Command}, or nothing. */
export type NodeReturn<Update> = Update | Command<Update> | void | undefined;

/** A node takes an input and a context, and returns updates. Without an `input` schema, the input is the graph's state. */
export type NodeFunction<Update, Input> = (
  input: Input,
  context: NodeContext,
) => NodeReturn<Update> | Promise<NodeReturn<Update>>;

/** Options that apply to both function nodes and subgraphs. */
export interface CommonOptions<C extends Channels> {
  /** Where the node may `goto` by a command, in addition to its edges. */
  readonly ends?: readonly string[];
  /** The channels that the node may write. Declaring them lets `compile` detect conflicting writes. Default: any channel. */
  readonly writes?: readonly (keyof C & string)[];
  /** Delays the node until no other node is due, so that it runs after all branches have ended. */
  readonly defer?: boolean;
  /** The maximum number of concurrent executions of this node. Default: only the graph's limit applies. */
  readonly concurrency?: number;
  /** The maximum number of executions in one run. Exceeding it fails with `STEP_LIMIT`. Default: only `maxSteps` applies. */
  readonly maxVisits?: number;
  /** Lets the run survive failures of this node. `instead` returns the update to use in place of the failed execution's. */
  readonly failures?: {
    /** The maximum number of tolerated failures in one step. Default: no limit. */
    readonly atMost?: number;
    readonly instead: (error: MeshError, input: unknown) => UpdateOf<C>;
  };
}

/** Options of a function node, for `addNode`. */
export interface NodeOptions<
  C extends Channels,
  Input extends z.ZodType = z.ZodType,
  Private extends Channels = Channels,
> extends CommonOptions<C> {
  /** Validates and narrows the node's input. The input of a `Send` to this node must match it too. */
  readonly input?: Input;
  /** Channels that no other node sees. */
  readonly private?: Private;
  /** The retry policy. `when` selects the errors to retry. Default: one attempt. */
  readonly retry?: RetryPolicy & { readonly when?: (error: unknown) => boolean };
  /** The timeout of each attempt. Default: none. */
  readonly timeout?: Duration;
  /** Caches the node's results by input, in the graph's cache. `key` computes the cache key, and defaults to the input as JSON. */
  readonly cache?: { readonly ttl?: Duration; readonly key?: (input: unknown) => string };
  /**
   * Undoes a completed execution if the run later fails or is canceled. Receives the update that the execution returned. Compensations run
   * one at a time in reverse order, under the node's retry policy (default: three attempts).
   */
  readonly compensate?: (update: UpdateOf<C>, context: NodeContext) => unknown;
  /**
   * Undoes an execution that was stopped before it returned, because another node failed or the run was canceled. It gets the results
   * of the `effects` that the execution has recorded, by name, and its `ctx.execution`. The name of a key with ids is followed by `@`
   * and their hash. Requires `compensate`.
   */
  readonly compensateStopped?: (
    stopped: { readonly effects: Readonly<Record<string, unknown>>; readonly execution: string },
    context: NodeContext,
  ) => unknown;
}

/** Options of `addSubgraph`, which connect a subgraph to its parent graph. */
export interface SubgraphOptions<C extends Channels, Input, Output> extends CommonOptions<C> {
  /** Computes the subgraph's input from the parent's state, or from the input of a `Send`. */
  readonly map: (state: StateOf<C>) => Input;
  /** Converts the subgraph's output to an update of the parent's state. */
  readonly merge: (output: Output, state: StateOf<C>) => UpdateOf<C>;
}

/** The part of a node's plan that `resolveOptions` derives from the node's options. */
export type Settings = Omit<NodePlan, "name" | "run" | "nested" | "next" | "joins" | "routes">;

export function resolveOptions(name: string, options: NodeOptions<Channels>): Settings {
  const assert = (condition: boolean, text: string): void => {
    if (!condition) throw new MeshError("INVALID_CONTRACT", `Node ${name}: ${text}.`);
  };
  const { concurrency = Infinity, maxVisits = Infinity, retry, failures, cache } = options;
  assert(isCount(concurrency), "concurrency must be 1 or more");
  assert(isCount(maxVisits), "maxVisits must be 1 or more");
  assert(
    cache === undefined || options.compensate === undefined,
    "what comes from a cache cannot be undone: cache and compensate exclude each other",
  );
  assert(
    options.compensateStopped === undefined || options.compensate !== undefined,
    "compensateStopped needs compensate, which undoes an execution that has returned",
  );
  if (failures !== undefined) {
    const { atMost = Infinity, instead } = failures;
    assert(isCount(atMost), "failures.atMost must be 1 or more");
    assert(typeof instead === "function", "failures.instead is not a function");
  }
  return {
    ends: options.ends ?? [],
    input: options.input,
    writes: options.writes && new Set(options.writes),
    privates: new Map(Object.keys(options.private ?? {}).map((key) => [key, `${name}.${key}`])),
    deferred: options.defer ?? false,
    concurrency,
    maxVisits,
    retry: retry && { ...resolveRetry(retry), when: retry.when ?? mayRetry },
    timeoutMs: options.timeout === undefined ? Infinity : toMs(options.timeout),
    tolerance: failures && { atMost: Infinity, ...failures },
    cache: cache && cachePlan(cache),
    compensate: options.compensate as NodePlan["compensate"],
    compensateStopped: options.compensateStopped as NodePlan["compensate"],
  };
}

function isCount(value: number): boolean {
  return value === Infinity || (Number.isInteger(value) && value >= 1);
}

function cachePlan({ ttl, key }: NonNullable<NodeOptions<Channels>["cache"]>): CachePlan {
  return {
    ttlMs: ttl === undefined ? Infinity : toMs(ttl),
    key: key ?? ((input) => JSON.stringify(input)),
  };
}
