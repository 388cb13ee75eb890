import type { SpanRecord } from "./record.ts";

/** A trace in a list. */
export interface TraceSummary {
  readonly id: string;
  /** Of its first span. */
  readonly name: string;
  /** Milliseconds since the epoch. */
  readonly at: number;
  readonly ms: number;
  /** How many spans it has, and how many of them have failed. */
  readonly count: number;
  readonly failed: number;
  /** Of its model calls. */
  readonly costUsd: number;
}

/** What is kept of a trace. */
export interface Trace extends TraceSummary {
  /** Each after its parent, siblings by time. Fewer than `count` if that is more than 2,000. */
  readonly spans: readonly (SpanRecord & { readonly depth: number })[];
}

/** A summary with one more span. */
export function withSpan(known: TraceSummary | undefined, span: SpanRecord): TraceSummary {
  const {
    name = span.name,
    at = span.at,
    ms = 0,
    count = 0,
    failed = 0,
    costUsd = 0,
  } = known ?? {};
  const first = Math.min(at, span.at);
  return {
    id: span.trace,
    name: span.at < at ? span.name : name,
    at: first,
    ms: Math.max(at + ms, span.at + span.ms) - first,
    count: count + 1,
    failed: failed + (span.error ? 1 : 0),
    costUsd: costUsd + (Number(span.attributes["plexus.cost_usd"]) || 0),
  };
}

/** Spans whose parent is not among them are at depth 0. */
export function inTreeOrder(spans: readonly SpanRecord[]): Trace["spans"] {
  const byId = new Map(spans.map((span) => [span.id, span]));
  const latestFirst = [...byId.values()].toSorted((a, b) => b.at - a.at);
  const below = Map.groupBy(latestFirst, ({ parent = "" }) => byId.get(parent)?.id);
  const children = (id: string | undefined, depth: number) =>
    (below.get(id) ?? []).map((span) => Object.assign({ depth }, span));
  const ordered = [];
  const due = children(undefined, 0);
  for (let span = due.pop(); span !== undefined; span = due.pop()) {
    ordered.push(span);
    due.push(...children(span.id, span.depth + 1));
  }
  return ordered;
}
