import type { z } from "zod";
import type { Edge } from "../../server/edge.ts";

/** What the routes of a page are made from, once, at the console's first request. */
export type Backend = Edge;

/** Who uses the console. */
export interface Viewer {
  /** `key:ada`, `token:ada`, `local` */
  readonly name: string;
  /** For what is kept for ever: the same, but with a pseudonym in the place of a token's subject. */
  readonly actor: string;
  readonly canWrite: boolean;
}

/** One request that changes something. */
export interface Act {
  readonly viewer: Viewer;
  /** Fires when the tab has gone, or the gateway closes. */
  readonly signal: AbortSignal;
}

/** What the browser may send, and what it gets as JSON. */
export interface Route<Kind extends string = string, In = unknown, Out = unknown> {
  readonly kind: Kind;
  readonly input: z.ZodType<unknown, In>;
  readonly run: (input: never, act: Act) => Out | Promise<Out> | AsyncIterable<Out>;
  readonly target?: (input: never) => string;
  /** Files in what it reads keep their bytes. Default: a few words stand for each. */
  readonly whole?: true;
}

/** Every viewer gets the same answer, so tabs that ask at about the same time share one. */
export function read<S extends z.ZodType, Out>(
  input: S,
  run: (input: z.output<S>, request: { readonly signal: AbortSignal }) => Out | Promise<Out>,
): Route<"read", z.input<S>, Out> {
  return { kind: "read", input: input as never, run };
}

/** A {@link read} that answers piece by piece. It is ended after a while, so the tab must be able to ask for the rest. */
export function watch<S extends z.ZodType, Out>(
  input: S,
  run: (input: z.output<S>, request: { readonly signal: AbortSignal }) => AsyncIterable<Out>,
): Route<"watch", z.input<S>, Out> {
  return { kind: "watch", input: input as never, run };
}

/**
 * Needs the right to write, and is audited.
 * @param target what the audit trail names: an id, never a payload
 */
export function write<S extends z.ZodType, Out>(
  input: S,
  target: (input: z.output<S>) => string,
  run: (input: z.output<S>, act: Act) => Out | Promise<Out>,
): Route<"write", z.input<S>, Out> {
  return { kind: "write", input: input as never, target, run };
}

/** A {@link write} that answers piece by piece. */
export function stream<S extends z.ZodType, Out>(
  input: S,
  target: (input: z.output<S>) => string,
  run: (input: z.output<S>, act: Act) => AsyncIterable<Out>,
): Route<"stream", z.input<S>, Out> {
  return { kind: "stream", input: input as never, target, run };
}
