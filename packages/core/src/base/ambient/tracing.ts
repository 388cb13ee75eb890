import type { RunningSpan, RunningStep } from "./work-parts.ts";
import { currentWork, type Work } from "./work.ts";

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

interface Tracer {
  begin(
    work: Work,
    describe: () => SpanStart,
    parent?: string,
    discreet?: boolean,
  ): OpenSpan | undefined;
}

/** The tracers of this process's open connections, by client id. */
export const tracers = new Map<string, Tracer>();

/** Starts a span. Returns undefined if the trace is not recorded. */
export function beginSpan(describe: () => SpanStart, place: SpanPlace = {}): OpenSpan | undefined {
  if (tracers.size === 0) return undefined;
  const work = currentWork();
  const above = openSpanOf(work)?.recorder?.client;
  const tracer = tracers.get(place.client ?? "") ?? tracers.get(above ?? "");
  return tracer?.begin(work, describe, place.parent, place.discreet);
}

/** The innermost open span. Work that outlives its span, such as a timer, no longer belongs to it. */
function openSpanOf({ span, handler }: Work): RunningSpan | undefined {
  return span?.ended === false ? span : handler?.span;
}

/** The traceparent for a message that the work sends, or undefined if that starts a new trace. */
export function outgoingTrace(work: Work): string | undefined {
  return (openSpanOf(work) ?? work.request)?.traceparent;
}

/** The traceparent of the work, if its trace is recorded. */
export function sampledTrace(work: Work): string | undefined {
  const traceparent = openSpanOf(work)?.traceparent;
  return traceparent && isSampled(traceparent) ? traceparent : undefined;
}

/** The work's step, its trace, recorded or not, and the id of the call, task or event it handles. */
export function traceOrigin(
  work: Work,
): Partial<RunningStep> & { readonly trace?: string; readonly handled?: string } {
  const { step, request } = work;
  const traceparent = outgoingTrace(work);
  return {
    ...step?.name,
    ...(traceparent && { trace: traceIdOf(traceparent) }),
    ...(request && { handled: request.id }),
  };
}

/** True for the trace flags 03 and 83, with which a mesh marks a recorded trace. */
export function isSampled(traceparent: string): boolean {
  return traceparent.endsWith("03") || traceparent.endsWith("83");
}

export const traceIdOf = (traceparent: string): string => traceparent.slice(3, 35);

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
