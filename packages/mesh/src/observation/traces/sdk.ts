// All copies of @opentelemetry/api register in one global. Plexus reads that global instead of bundling a copy, because its own copy would
// silently ignore an application whose copy is older.
import { traceIdOf, type SpanAttributes, type SpanStart } from "@plexus/core";
import { isTraceparent, spanIdOf, traceparentOf } from "../../base/traceparent.ts";

interface SpanContext {
  readonly traceId: string;
  readonly spanId: string;
  readonly traceFlags: number;
}

/** The methods of an OpenTelemetry span that Plexus uses. */
export interface SdkSpan {
  spanContext(): SpanContext;
  setAttributes(attributes: SpanAttributes): unknown;
  setStatus(status: { code: number; message: string }): unknown;
  updateName(name: string): unknown;
  end(): void;
}

interface Context {
  getValue(key: symbol): unknown;
  setValue(key: symbol, value: unknown): Context;
  deleteValue(key: symbol): Context;
}

interface SdkTracer {
  startSpan(name: string, options: object, context: Context): SdkSpan;
}

interface Registered {
  readonly trace?: { getTracer(name: string): SdkTracer };
  readonly context?: { active(): Context; with<T>(context: Context, work: () => T): T };
}

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const KINDS = { internal: 0, server: 1, client: 2, producer: 3, consumer: 4 };
const EMPTY = contextOf({});

function registered(): Registered | undefined {
  return (globalThis as { [API]?: Registered })[API];
}

/** True if the application has registered a tracer provider. */
export function hasSdk(): boolean {
  return registered()?.trace !== undefined;
}

/** The application's OpenTelemetry SDK. */
export class Sdk {
  readonly #api = registered()!;
  readonly #tracer = this.#api.trace!.getTracer("plexus");

  /** The traceparent of the span that is active for the application. */
  get active(): string | undefined {
    const span = this.#active;
    const traceparent = span && traceparentIn(span);
    return isTraceparent(traceparent) ? traceparent : undefined;
  }

  get #active(): SdkSpan | undefined {
    return this.#api.context?.active().getValue(SPAN) as SdkSpan | undefined;
  }

  start(
    { name, kind = "internal", attributes, links: handled }: SpanStart,
    parent: string | undefined,
  ): SdkSpan {
    const options = { kind: KINDS[kind], attributes };
    if (parent === undefined) return this.#tracer.startSpan(name, options, EMPTY);
    const spanId = spanIdOf(parent);
    const isRemote = kind === "server" || kind === "consumer";
    const linkTo = (one: string) => ({
      context: { traceId: traceIdOf(one), spanId: spanIdOf(one), traceFlags: 1, isRemote },
    });
    const { context } = linkTo(parent);
    const links = kind === "consumer" ? (handled ?? [parent]).map(linkTo) : [];
    const above =
      this.#active?.spanContext().spanId === spanId
        ? this.#api.context!.active()
        : EMPTY.setValue(SPAN, { spanContext: () => context });
    return this.#tracer.startSpan(name, { ...options, links }, above);
  }

  /** Runs `work` with this span as the parent of the application's own spans. */
  with<T>(span: SdkSpan, work: () => T): T {
    const { context } = this.#api;
    return context ? context.with(context.active().setValue(SPAN, span), work) : work();
  }
}

function traceparentIn(span: SdkSpan): string {
  const { traceId, spanId, traceFlags } = span.spanContext();
  return traceparentOf(traceId, spanId, (traceFlags & 1) === 1);
}

function contextOf(values: Readonly<Record<symbol, unknown>>): Context {
  return {
    getValue: (key) => values[key],
    setValue: (key, value) => contextOf({ ...values, [key]: value }),
    deleteValue: (key) => contextOf({ ...values, [key]: undefined }),
  };
}
