import { settledWithin } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { nowMs } from "../../base/clock.ts";
import type { Cell } from "../../base/metrics/histogram.ts";
import { createMeter } from "../../base/metrics/meter.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import type { KeyValueStream } from "../../transport/stores/key-value-stream.ts";
import { openTraceStore } from "../../transport/stores/trace-store.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import type { LogLine } from "./log-lines.ts";
import type { SpanRecord } from "./record.ts";

const LINGER_MS = 250;
const BATCH_BYTES = 128 * 1024;
const MAX_WRITES = 32;
const PAUSE_MS = 5_000;
const CLOSE_MS = 1_000;

/** Stores spans and log lines in batches, in the background. Those that the broker does not accept are dropped and counted. */
export class SpanWriter {
  readonly #runtime: Runtime;
  readonly #js: JetStream;
  readonly #store: KeyValueStream;
  readonly #dropped: Cell;
  readonly #writes = new Set<Promise<void>>();
  #spans: (SpanRecord | LogLine)[] = [];
  #timer: NodeJS.Timeout | undefined;
  #pausedUntilMs = 0;
  #failing = false;

  constructor(runtime: Runtime) {
    const { link, subjects, client, metrics } = runtime;
    this.#runtime = runtime;
    this.#js = new JetStream(link, `${subjects.inbox(client)}.spans`);
    this.#store = openTraceStore(runtime, this.#js);
    this.#dropped = createMeter(metrics.registry)
      .counter("plexus_spans_dropped_total", "Spans that the broker has not stored", [])
      .with({});
  }

  add(span: SpanRecord | LogLine): void {
    if (this.#spans.push(span) >= 256) this.#send();
    else this.#timer ??= setTimeout(() => this.#send(), LINGER_MS).unref();
  }

  async flush(): Promise<void> {
    this.#send();
    await Promise.all(this.#writes);
  }

  async close(): Promise<void> {
    await settledWithin(this.flush(), CLOSE_MS);
    this.#js.close();
  }

  #send(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const spans = this.#spans;
    this.#spans = [];
    const most = Math.min(BATCH_BYTES, this.#runtime.link.maxPayload / 4); // a character may take three bytes
    let lines: string[] = [];
    let length = 0;
    for (const span of spans) {
      const line = lineOf(span);
      if (line === undefined || line.length > most) {
        this.#dropped.value++;
        continue;
      }
      if (length + line.length > most) {
        this.#write(lines);
        [lines, length] = [[], 0];
      }
      lines.push(line);
      length += line.length;
    }
    if (lines.length > 0) this.#write(lines);
  }

  #write(lines: readonly string[]): void {
    const { link, log } = this.#runtime;
    if (!link.connected || this.#writes.size >= MAX_WRITES || nowMs() < this.#pausedUntilMs) {
      this.#dropped.value += lines.length;
      return;
    }
    const write = this.#store
      .write(newId(), Buffer.from(lines.join("\n")))
      .then(
        () => void (this.#failing = false),
        (err: unknown) => {
          this.#dropped.value += lines.length;
          this.#pausedUntilMs = nowMs() + PAUSE_MS;
          if (!this.#failing) log.warn({ err }, "spans are not stored; all else goes on");
          this.#failing = true;
        },
      )
      .finally(() => this.#writes.delete(write));
    this.#writes.add(write);
  }
}

/** Serializes a span. Returns undefined if that fails, because an application's attributes may hold anything. */
function lineOf(span: SpanRecord | LogLine): string | undefined {
  return ifReadable(() => JSON.stringify(span));
}
