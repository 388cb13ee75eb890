import { JetStream } from "../nats/jetstream/jetstream.ts";
import { openTraceStore } from "../nats/stores/trace-store.ts";
import { newId, type Runtime } from "../runtime/runtime.ts";
import { spansIn, type SpanRecord } from "./record.ts";
import { inTreeOrder, withSpan, type Trace, type TraceSummary } from "./tree.ts";

/** Which traces are listed. */
export interface TraceFilter {
  /** Text in the name, the error or the process of one of its spans; case does not matter. */
  readonly search?: string | undefined;
  /** Only those with a span that has failed. */
  readonly failed?: boolean | undefined;
  /** Only those that took at least so many ms. */
  readonly slowerMs?: number | undefined;
  /** Only those that began before: the `at` of the last one of a page. */
  readonly before?: number | undefined;
  /** Default 50. */
  readonly limit?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

const PAGE = 1_000;
const MAX_SPANS = 2_000;
const IDS = ["messaging.message.id", "gen_ai.conversation.id", "plexus.run"];

/** Newest first. */
export async function listTraces(runtime: Runtime, filter: TraceFilter): Promise<TraceSummary[]> {
  const { failed = false, slowerMs = 0, before = Infinity, limit = 50 } = filter;
  const search = filter.search?.toLowerCase();
  const all = new Map<string, TraceSummary>();
  const matching = new Set<string>();
  for await (const batch of batches(runtime, filter.signal)) {
    for (const span of spansIn(batch)) {
      all.set(span.trace, withSpan(all.get(span.trace), span));
      if (search && wordsOf(span).includes(search)) matching.add(span.trace);
    }
  }
  return [...all.values()]
    .filter((one) => one.at < before && one.ms >= slowerMs && (!failed || one.failed > 0))
    .filter(({ id }) => !search || matching.has(id))
    .toSorted((a, b) => b.at - a.at)
    .slice(0, limit);
}

/** The trace with this id, or the newest in which a task, message, run or thread has it. */
export async function findTrace(
  runtime: Runtime,
  id: string,
  signal: AbortSignal | undefined,
): Promise<Trace | undefined> {
  const all = await Array.fromAsync(batches(runtime, signal));
  const hasId = ({ trace, attributes }: SpanRecord): boolean =>
    trace === id || IDS.some((name) => attributes[name] === id);
  let wanted: string | undefined;
  for (const batch of all.toReversed()) {
    wanted ??= spansIn(batch, JSON.stringify(id)).findLast(hasId)?.trace;
  }
  if (wanted === undefined) return undefined;
  let summary: TraceSummary | undefined;
  const spans: SpanRecord[] = [];
  for (const batch of all) {
    for (const span of spansIn(batch, wanted)) {
      if (span.trace !== wanted) continue;
      summary = withSpan(summary, span);
      if (spans.length < MAX_SPANS) spans.push(span);
    }
  }
  return summary && { ...summary, spans: inTreeOrder(spans) };
}

function wordsOf({ trace, name, process, error, attributes }: SpanRecord): string {
  const ids = IDS.map((one) => attributes[one]);
  return [trace, name, process, error?.code, error?.message, ...ids].join(" ").toLowerCase();
}

/** What is stored now, oldest first. Reading makes no stream. */
async function* batches(runtime: Runtime, signal: AbortSignal | undefined): AsyncGenerator<Buffer> {
  const { link, subjects, client } = runtime;
  const js = new JetStream(link, `${subjects.inbox(client)}.${newId()}`);
  try {
    const store = openTraceStore(runtime, js);
    const state = (await store.info())?.state;
    if (!state?.messages) return;
    for (let from = state.first_seq; from <= state.last_seq;) {
      signal?.throwIfAborted();
      const page = await store.page(from, PAGE);
      for (const { value } of page) yield Buffer.from(value.buffer, value.byteOffset, value.length);
      from = (page.at(-1)?.revision ?? Infinity) + 1;
    }
  } finally {
    js.close();
  }
}
