import {
  toJson,
  toMeshError,
  withoutFiles,
  type OpenSpan,
  type SpanAttributes,
  type SpanStart,
} from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import type { HistogramCell } from "../../base/metrics/histogram.ts";
import { DISCREET, spanIdOf, traceparentOf } from "../../base/traceparent.ts";
import { runInSpan } from "../../runtime/handler-context.ts";
import type { SpanRecord } from "./record.ts";
import type { Sdk, SdkSpan } from "./sdk.ts";
import type { SpanWriter } from "./writer.ts";

/** Where the spans of a connection go. */
export interface Recorder {
  readonly client: string;
  readonly sdk: Sdk | undefined;
  readonly writer: SpanWriter | undefined;
  readonly content: boolean;
}

const MAX_CONTENT = 4_096;
const MAX_MESSAGE = 300;
const STATUS_ERROR = 2;
const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** An open span. When it ends, it is sent to the application's SDK, the broker, or both. */
export class Span implements OpenSpan {
  readonly recorder: Recorder;
  readonly traceId: string;
  readonly traceparent: string;
  /** True if the span must hold neither inputs and outputs nor error messages. */
  readonly discreet: boolean;
  name: string;
  ended = false;
  /** The histogram that gets this span as an exemplar. */
  histogram: HistogramCell | undefined;
  readonly #id: string;
  /** False if the SDK's sampler has dropped the span. */
  readonly #sampled: boolean;
  readonly #kind: SpanRecord["kind"];
  readonly #parent: string | undefined;
  readonly #links: SpanStart["links"];
  readonly #input: unknown;
  readonly #exported: SdkSpan | undefined;
  readonly #startUs = nowUs();
  #attributes: SpanAttributes;

  /** @param traceId the trace id to use if no SDK assigns one */
  constructor(
    recorder: Recorder,
    start: SpanStart,
    traceId: string,
    parent: string | undefined,
    discreet: boolean,
  ) {
    this.recorder = recorder;
    this.discreet = discreet;
    this.name = start.name;
    this.#kind = start.kind ?? "internal";
    this.#attributes = start.attributes ?? {};
    this.#parent = parent && spanIdOf(parent);
    this.#links = start.links;
    this.#exported = recorder.sdk?.start(start, parent);
    const given = this.#exported?.spanContext();
    this.traceId = given?.traceId ?? traceId;
    this.#id = given?.spanId ?? randomHex() + randomHex();
    this.#sampled = given === undefined || (given.traceFlags & 1) === 1;
    const own = traceparentOf(this.traceId, this.#id, this.#sampled);
    this.traceparent = discreet && this.#sampled ? own.slice(0, -2) + DISCREET : own;
    this.#input = this.#content(start.input);
  }

  run<T>(work: () => T): T {
    const exported = this.#exported;
    return runInSpan(this, exported ? () => this.recorder.sdk!.with(exported, work) : work);
  }

  set(attributes: SpanAttributes): void {
    if (this.ended) return;
    this.#attributes = { ...this.#attributes, ...attributes };
    this.#exported?.setAttributes(attributes);
  }

  end(output?: unknown): void {
    if (!this.ended) this.#close(undefined, this.#content(output));
  }

  fail(thrown: unknown): void {
    if (this.ended) return;
    const { code, message: whole } = toMeshError(thrown);
    if (code === "INPUT_REQUIRED") {
      this.set({ "plexus.waits": "interrupt" });
      return this.end();
    }
    // Omit a relayed error's message, because only its host knows whether the message may be stored.
    const relayed = this.#kind === "client" && "plexus.work" in this.#attributes;
    const message = this.discreet || relayed ? undefined : whole.slice(0, MAX_MESSAGE);
    this.set({ "error.type": code });
    this.#exported?.setStatus({ code: STATUS_ERROR, message: message ?? code });
    this.#close({ code, ...(message && { message }) }, undefined);
  }

  #close(error: SpanRecord["error"], output: unknown): void {
    this.ended = true;
    this.#exported?.updateName(this.name);
    this.#exported?.end();
    if (!this.#sampled) return;
    const ms = Math.max(0, nowUs() - this.#startUs) / 1_000;
    this.histogram?.example(
      ms / 1_000,
      this.traceId,
      Math.round(this.#startUs / 1_000 + ms) / 1_000,
    );
    this.recorder.writer?.add({
      trace: this.traceId,
      id: this.#id,
      parent: this.#parent,
      links: this.#links,
      name: this.name,
      kind: this.#kind,
      process: this.recorder.client,
      at: this.#startUs / 1_000,
      ms,
      attributes: this.#attributes,
      error,
      input: this.#input,
      output,
    });
  }

  /** A JSON copy of an input or output. It is copied now, because handlers may mutate their input. */
  #content(value: unknown): unknown {
    if (!this.recorder.content || this.discreet || value === undefined) return undefined;
    try {
      const text = JSON.stringify(withoutFiles(toJson(value)));
      return text.length > MAX_CONTENT ? `${text.slice(0, MAX_CONTENT)}…` : JSON.parse(text);
    } catch {
      return undefined;
    }
  }
}

function randomHex(): string {
  const bits = (Math.random() * 2 ** 32) | 1;
  return HEX[bits >>> 24]! + HEX[(bits >> 16) & 255]! + HEX[(bits >> 8) & 255]! + HEX[bits & 255]!;
}
