import {
  GRAPH_STREAMS,
  assistantOf,
  currentWork,
  inSpan,
  outgoingTrace,
  traceIdOf,
  tracers,
  ulidToHex,
  UNDECIDED,
  type SpanStart,
  type Work,
  type Scope,
} from "@plexus/core";
import type { HistogramCell } from "../../base/metrics/histogram.ts";
import { DISCREET, traceparentOf } from "../../base/traceparent.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import type { Spans, Traced, TracedKind } from "../../runtime/spans.ts";
import { handling, sending } from "./conventions.ts";
import { keeping } from "./log-lines.ts";
import type { Logger } from "../../base/log.ts";
import { nowUs } from "../../base/clock.ts";
import type { TracePolicy } from "./policy.ts";
import { Sampler } from "./sampler.ts";
import { Sdk, hasSdk } from "./sdk.ts";
import { Span, type Recorder } from "./span.ts";
import { SpanWriter } from "./writer.ts";
import type { RequestMetrics } from "../../base/metrics/metrics.ts";

const OF_RUNS = GRAPH_STREAMS.slice(0, GRAPH_STREAMS.indexOf("*"));

/** True for the topics on which runs and conversations stream their tokens: a span for each would bury the steps. */
function isUntraced(name: string): boolean {
  return name.startsWith(OF_RUNS) || assistantOf(name)?.endsWith(".{thread}") === true;
}

/** Makes the spans of one connection. */
export class Tracer implements Spans, Recorder {
  readonly client: string;
  readonly sdk = hasSdk() ? new Sdk() : undefined;
  readonly writer: SpanWriter | undefined;
  readonly content: boolean;
  readonly #sampler: Sampler;
  readonly #secured: boolean;
  readonly #logs: boolean;

  constructor(runtime: Runtime, { sample, store, content, logs }: TracePolicy) {
    this.client = runtime.client;
    this.writer = store ? new SpanWriter(runtime) : undefined;
    this.content = store && content;
    this.#sampler = new Sampler(sample);
    this.#secured = runtime.trust !== undefined;
    this.#logs = store && (logs ?? (content && !this.#secured));
    tracers.set(this.client, this);
  }

  /** Opens a child of the running span, or of `within` if that is in another trace. Returns undefined if it is not sampled. */
  begin(
    work: Work,
    describe: () => SpanStart,
    within?: string,
    discreet = false,
  ): Span | undefined {
    const running = this.running(work);
    const same = within === undefined || running?.startsWith(within.slice(0, 35));
    const parent = same ? running : within;
    const id = newId();
    if (!this.#sampler.takes(parent, id)) return undefined;
    return this.#open(describe(), parent, id, discreet);
  }

  request(
    parent: string | undefined,
    kind: TracedKind,
    id: string,
    agent: string,
    route: { readonly name: string; readonly metrics: RequestMetrics },
  ): Span | undefined {
    if (!this.#sampler.takes(parent, id)) return undefined;
    const span = this.#open(sending("client", kind, id, agent, route.name), parent, id);
    span.histogram = route.metrics.duration;
    return span;
  }

  sent(
    work: Work,
    kind: TracedKind,
    id: string,
    target: string,
    name?: string,
  ): string | undefined {
    const parent = this.running(work);
    if (!this.#sampler.takes(parent, id) || isUntraced(target)) return parent;
    const span = this.#open(sending("producer", kind, id, target, name), parent, id);
    span.end();
    return span.traceparent;
  }

  around<A extends unknown[], R>(
    handler: (...args: A) => R,
    scope: Scope,
    kind: TracedKind,
    contract: Traced,
    name?: string,
    duration?: HistogramCell,
  ): (...args: A) => R {
    const parent = scope.inherited;
    if (!this.#sampler.takes(parent, scope.id) || isUntraced(contract.name)) return handler;
    return this.#within(
      handler,
      scope,
      duration,
      contract,
      handling.bind(null, scope, kind, contract, name),
    );
  }

  /** The traceparent of the running code, which may be in one of the application's own spans. */
  running(work: Work): string | undefined {
    const own = outgoingTrace(work);
    const active = this.sdk?.active;
    if (active === undefined || own?.endsWith(DISCREET)) return own;
    // The SDK's context may be left over from the previous message, so use it only if it is in the same trace.
    return own === undefined || traceIdOf(own) === traceIdOf(active) ? active : own;
  }

  keeping(log: Logger, own?: Scope): Logger {
    if (!this.#logs) return log;
    return keeping(log, (said) => {
      const work = currentWork();
      const [scope, { step }] = [own ?? work.request, work];
      const trace =
        own && own !== work.handler ? (own.span ?? own).traceparent : outgoingTrace(work);
      const execution = scope?.execution;
      const task = execution?.task?.isHeld && { task: scope?.id, attempt: execution.attempt };
      const place = { ...task, ...(step && { ...step.name, attempt: step.attempt }) };
      // In a secured mesh every span has the no-content flag (`DISCREET`), so there the flag does not indicate personal data.
      const below = !this.#secured && trace?.endsWith(DISCREET);
      const { attempt } = place as { attempt?: number };
      if (attempt === undefined || step?.discreet || below || execution?.task?.about) return;
      this.writer!.add({ ...said(), ...place, attempt, at: nowUs() / 1_000, process: this.client });
    });
  }

  /** A traceparent for unsampled work, so that its messages do not each make their own sampling decision. */
  unsampled(work: Work): string {
    const id = ulidToHex(newId());
    return this.running(work) ?? traceparentOf(id, id.slice(16), false);
  }

  async close(): Promise<void> {
    tracers.delete(this.client);
    await this.writer?.close();
  }

  /** Separate from {@link around}, which would otherwise allocate a closure context for every message, even unsampled ones. */
  #within<A extends unknown[], R>(
    handler: (...args: A) => R,
    scope: Scope,
    duration: HistogramCell | undefined,
    { forgettable = false }: Traced,
    describe: (input: unknown) => SpanStart,
  ): (...args: A) => R {
    return (...args) => {
      const span = this.#open(describe(args[0]), scope.inherited, scope.id, forgettable);
      span.histogram = duration;
      scope.enter(span);
      scope.onCancel((reason) => span.fail(reason)); // the handler may never return
      return inSpan(span, () => handler(...args));
    };
  }

  #open(start: SpanStart, parent: string | undefined, id: string, discreet = false): Span {
    const traceId = parent === undefined ? ulidToHex(id) : traceIdOf(parent);
    const recorded = parent?.endsWith(UNDECIDED) ? undefined : parent;
    const inherited = parent?.endsWith(DISCREET) === true;
    return new Span(this, start, traceId, recorded, discreet || inherited || this.#secured);
  }
}
