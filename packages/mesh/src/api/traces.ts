import {
  MeshError,
  currentWork,
  inSpan,
  quote,
  traceIdOf,
  type OpenSpan,
  type SpanAttributes,
  type SpanStart,
  raceSignal,
} from "@plexus/core";
import { fromOutside, isTraceparent } from "../base/traceparent.ts";
import { runInSpan } from "../runtime/handler-context.ts";
import type { Session } from "../session.ts";
import { findLines, type LogLine, type LogSource } from "../observation/traces/log-lines.ts";
import { findTrace, listTraces, type TraceFilter } from "../observation/traces/reader.ts";
import type { Trace, TraceSummary } from "../observation/traces/tree.ts";
import { eraseTraces, type ThreadPast } from "../observation/traces/erasure.ts";
import { Batches, type Batch } from "../observation/traces/batches.ts";

/** Options of {@link MeshTraces.span}. */
export interface SpanOptions {
  readonly attributes?: SpanAttributes;
  /** The `traceparent` header of an external request whose trace the span continues. A malformed header is ignored. */
  readonly traceparent?: string | undefined;
}

/** Creates your own spans, and reads the traces that the broker stores. */
export class MeshTraces {
  readonly #session: Session;
  readonly #batches = new Batches();

  constructor(session: Session) {
    this.#session = session;
  }

  /** True if this process records traces. */
  get recording(): boolean {
    return this.#session.tracer !== undefined;
  }

  /** Runs `work` in a span, so that all messages that `work` sends belong to one trace. */
  span<T>(name: string, work: () => T, { attributes, traceparent }: SpanOptions = {}): T {
    const start = { name, attributes: { ...attributes } };
    return this.enter(start, traceparent, (span) => inSpan(span, work));
  }

  /** Like {@link span}, for servers: `work` must end the span itself. The span is undefined if the trace is not sampled. */
  enter<T>(start: SpanStart, traceparent: unknown, work: (span: OpenSpan | undefined) => T): T {
    const { tracer } = this.#session;
    const outside = fromOutside(traceparent);
    const around = currentWork();
    const span = tracer?.begin(around, () => start, outside);
    if (span) return span.run(() => work(span));
    const carried = outside ?? tracer?.unsampled(around);
    if (carried === undefined) return work(undefined);
    return runInSpan({ traceparent: carried, ended: false }, () => work(undefined));
  }

  /** Lists the traces that the broker stores, newest first. */
  async list(filter: TraceFilter = {}): Promise<TraceSummary[]> {
    const { limit = 1 } = filter;
    if (!(limit >= 1)) {
      throw new MeshError("INVALID_INPUT", `limit is 1 or more, not ${quote(limit)}.`);
    }
    return listTraces(await this.#read(filter.signal), filter);
  }

  /** Finds a trace by its id or traceparent, or by the id of one of its tasks, messages, runs or threads. Undefined if not stored. */
  async get(id: string, options: Pick<TraceFilter, "signal"> = {}): Promise<Trace | undefined> {
    const wanted = isTraceparent(id) ? traceIdOf(id) : id;
    return findTrace(await this.#read(options.signal), wanted);
  }

  /** Returns the log lines of a task or of a thread's nodes, oldest first. Only hosts with the option `traces.logs` store lines. */
  async logs(source: LogSource, options: Pick<TraceFilter, "signal"> = {}): Promise<LogLine[]> {
    const { task, graph, thread } = Object(source) as Record<string, unknown>;
    if (typeof task === "string") return findLines(await this.#read(options.signal), { task });
    if (typeof graph === "string" && typeof thread === "string")
      return findLines(await this.#read(options.signal), { graph, thread });
    const text = `Name { task } or { graph, thread }, not ${quote(source)}.`;
    throw new MeshError("INVALID_INPUT", text);
  }

  /** Stores this process's finished spans now. Otherwise they are stored within a quarter of a second. */
  async flush(): Promise<void> {
    await this.#session.tracer?.writer?.flush();
  }

  /** @internal Deletes a conversation's traces, if this process stores traces. A secured mesh keeps its traces: they hold no content. */
  async erase(past: ThreadPast, traces: Set<string>): Promise<void> {
    const runtime = this.#session.requireOpen();
    if (runtime.trust || runtime.link.refusals.role || !this.#session.tracer?.writer) return;
    await eraseTraces(runtime, await this.#read(undefined), past, traces);
  }

  #read(signal: AbortSignal | undefined): Promise<readonly Batch[]> {
    const read = this.flush().then(() => this.#batches.read(this.#session.requireOpen()));
    return raceSignal(this.#session.explained(read), signal);
  }
}
