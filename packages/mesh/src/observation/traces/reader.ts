import { setImmediate as others } from "node:timers/promises";
import { traceIdOf } from "@plexus/core";
import type { Batch } from "./batches.ts";
import { spansIn, type SpanRecord } from "./record.ts";
import { inTreeOrder, merged, summaryOf, type Trace, type TraceSummary } from "./tree.ts";
import { isTraceparent, spanIdOf } from "../../base/traceparent.ts";

/** Which traces are listed. */
export interface TraceFilter {
  /** Only traces with a span whose name, error or process contains this text, ignoring case. */
  readonly search?: string | undefined;
  /** Only traces with a failed span. */
  readonly failed?: boolean | undefined;
  /** Only traces that took at least this many ms. */
  readonly slowerMs?: number | undefined;
  /** Only traces that started before this time. For paging, pass the `at` of the previous page's last trace. */
  readonly before?: number | undefined;
  /** The maximum number of traces. Default 50. */
  readonly limit?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Before parsing a batch of more than this many bytes, the reader yields to the event loop. */
const LARGE = 16_384;
const MAX_SPANS = 2_000;
const IDS = ["messaging.message.id", "gen_ai.conversation.id", "plexus.run"];

/** Lists the matching traces, newest first. */
export async function listTraces(
  batches: readonly Batch[],
  filter: TraceFilter,
): Promise<TraceSummary[]> {
  const { failed = false, slowerMs = 0, before = Infinity, limit = 50 } = filter;
  const search = filter.search?.toLowerCase();
  const matching = new Set<string>();
  for (const batch of batches) {
    if (batch.traces && !search) continue;
    if (batch.bytes.length > LARGE) await others();
    const spans = spansIn(batch.bytes);
    batch.traces ??= merged(spans.map(summaryOf));
    for (const span of spans)
      if (search && wordsOf(span).includes(search)) matching.add(span.trace);
  }
  return merged(batches.flatMap(({ traces = [] }) => traces))
    .filter((one) => one.at < before && one.ms >= slowerMs && (!failed || one.failed > 0))
    .filter(({ id }) => !search || matching.has(id))
    .toSorted((a, b) => b.at - a.at)
    .slice(0, limit);
}

/** The trace with this id, or else the newest trace that contains a task, message, run or thread with this id. */
export function findTrace(batches: readonly Batch[], id: string): Trace | undefined {
  const all = batches.map(({ bytes }) => bytes);
  const hasId = ({ trace, attributes }: SpanRecord): boolean =>
    trace === id || IDS.some((name) => attributes[name] === id);
  let wanted: string | undefined;
  for (const batch of all.toReversed()) {
    wanted ??= spansIn(batch, JSON.stringify(id)).findLast(hasId)?.trace;
  }
  if (wanted === undefined) return undefined;
  const spans = all
    .flatMap((batch) => spansIn(batch, wanted))
    .flatMap((span) => seenFrom(wanted, span));
  const first = spans.toSorted((a, b) => a.at - b.at).slice(0, MAX_SPANS);
  return { ...merged(spans.map(summaryOf))[0]!, spans: inTreeOrder(first) };
}

/** A span as part of a trace. That of a group also appears below each of its events. */
function seenFrom(trace: string, span: SpanRecord): SpanRecord[] {
  if (span.trace === trace) return [span];
  const link = [span.links].flat().find((one) => isTraceparent(one) && traceIdOf(one) === trace);
  if (link === undefined) return [];
  const attributes = { ...span.attributes, "plexus.continues_in": span.trace };
  return [{ ...span, trace, parent: spanIdOf(link), attributes }];
}

function wordsOf({ trace, name, process, error, attributes }: SpanRecord): string {
  const ids = IDS.map((one) => attributes[one]);
  return [trace, name, process, error?.code, error?.message, ...ids].join(" ").toLowerCase();
}
