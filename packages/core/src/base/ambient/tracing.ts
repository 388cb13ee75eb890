/** The attributes of a span, named by OpenTelemetry's conventions. */
export type SpanAttributes = Record<string, string | number | boolean | undefined>;

/** The initial properties of a span. */
export interface SpanStart {
  readonly name: string;
  /** The OpenTelemetry span kind. Default `internal`. */
  readonly kind?: "internal" | "server" | "client" | "producer" | "consumer";
  readonly attributes?: SpanAttributes;
  /** @internal The traceparents of all messages that the work handles, if there are several. */
  readonly links?: readonly string[] | undefined;
  /** The input of the work. It is stored only if the process records contents. */
  readonly input?: unknown;
}

/** A span that has started and not yet ended. */
export interface OpenSpan {
  /** The span's name, which may be changed until the span ends. */
  name: string;
  readonly traceId: string;
  /** The W3C traceparent of the span, as sent in envelopes. */
  readonly traceparent: string;
  /** Runs `work` with this span as the parent of all messages and spans that it creates. */
  run<T>(work: () => T): T;
  set(attributes: SpanAttributes): void;
  /** Ends the span successfully. Calls after the first `end` or `fail` are ignored. */
  end(output?: unknown): void;
  fail(error: unknown): void;
}

/** Overrides where a span is recorded. By default, a span is a child of the running span. */
export interface SpanPlace {
  /** The traceparent of the parent span. */
  readonly parent?: string | undefined;
  /** The connection that records the span. If it is set, the span may start a new trace. */
  readonly client?: string | undefined;
  /** The span concerns a person who may be forgotten, so no contents are stored. */
  readonly discreet?: boolean | undefined;
}

/** The step of a graph that is being executed. */
export interface RunningStep {
  readonly graph: string;
  readonly thread: string;
  readonly run: string;
  /** The step's id within the run, such as `3:0`. */
  readonly step: string;
}

/** Lets packages that do not import the mesh take part in traces. The mesh replaces these default implementations. */
export const tracing = {
  /** True once this process records spans or model calls. Until then, steps of graphs skip the bookkeeping for traces. */
  used: false,
  step: (): RunningStep | undefined => undefined,
  /** The running attempt of a node, unless the node has since called another handler. For `discreet`, see {@link SpanPlace}. */
  attempt: ():
    | (RunningStep & { readonly attempt: number; readonly discreet: boolean })
    | undefined => undefined,
  /** Starts a span. Returns undefined if the trace is not recorded. */
  begin: (_describe: () => SpanStart, _place?: SpanPlace): OpenSpan | undefined => undefined,
  /** The traceparent of the running work, if its trace is recorded. */
  sampled: (): string | undefined => undefined,
  /** The trace of the running work, recorded or not, and the id of the call, task or event that is being handled. */
  origin: (): Partial<RunningStep> & { readonly trace?: string; readonly handled?: string } => ({
    ...tracing.step(),
  }),
};

/** Runs `work` in the span, if there is a span, and ends or fails the span with the work's outcome. */
export function inSpan<T>(span: OpenSpan | undefined, work: () => T): T {
  if (span === undefined) return work();
  try {
    const result = span.run(work);
    if (result instanceof Promise) {
      return result.then(
        (value: unknown) => {
          span.end(value);
          return value;
        },
        (error: unknown) => {
          span.fail(error);
          throw error;
        },
      ) as T;
    }
    span.end(result);
    return result;
  } catch (error) {
    span.fail(error);
    throw error;
  }
}
