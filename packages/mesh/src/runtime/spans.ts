import type { Work, OpenSpan, Scope } from "@plexus/core";
import type { HistogramCell } from "../base/metrics/histogram.ts";
import type { Logger } from "../base/log.ts";
import type { RequestMetrics } from "../base/metrics/metrics.ts";

/** The kind of work that a span describes. A `run` is a command to a graph. */
export type TracedKind = "call" | "task" | "event" | "command" | "run";

/** The contract that a handler serves. */
export interface Traced {
  readonly name: string;
  readonly version?: string | undefined;
  readonly forgettable?: boolean | undefined;
}

/** The tracing operations that senders and hosts of messages use. */
export interface Spans {
  /** The traceparent of the running code. */
  running(work: Work): string | undefined;
  /** Opens a span that lasts until a request is answered. Returns undefined if the request is not sampled. */
  request(
    parent: string | undefined,
    kind: TracedKind,
    id: string,
    agent: string,
    route: { readonly name: string; readonly metrics: RequestMetrics },
  ): OpenSpan | undefined;
  /** Records the sending of a message that has no answer, and returns the message's traceparent. */
  sent(work: Work, kind: TracedKind, id: string, target: string, name?: string): string | undefined;
  /** Wraps a logger so that the broker stores the logs of tasks and nodes, if that is enabled. @param scope default: the current one */
  keeping(log: Logger, scope?: Scope): Logger;
  /** Wraps a handler in a span, if its message is sampled. */
  around<A extends unknown[], R>(
    handler: (...args: A) => R,
    scope: Scope,
    kind: TracedKind,
    contract: Traced,
    name?: string,
    duration?: HistogramCell,
  ): (...args: A) => R;
}
