import type { SpanAttributes, SpanStart } from "@plexus/core";

/** A span that has ended, as the broker keeps it. */
export interface SpanRecord {
  readonly trace: string;
  readonly id: string;
  readonly parent?: string | undefined;
  /** @internal The traceparents of the events of a group. */
  readonly links?: readonly string[] | undefined;
  readonly name: string;
  readonly kind: NonNullable<SpanStart["kind"]>;
  /** The client id of the connection that recorded the span. */
  readonly process: string;
  /** When the span started, in milliseconds since the epoch by that process's clock. */
  readonly at: number;
  readonly ms: number;
  readonly attributes: SpanAttributes;
  readonly error?: { readonly code: string; readonly message?: string } | undefined;
  /** The input as JSON, or the start of its text if it is long. */
  readonly input?: unknown;
  readonly output?: unknown;
}

/** Parses the spans of a batch, which has one JSON line per span. Other lines are skipped. */
export function spansIn(batch: Buffer, containing = ""): SpanRecord[] {
  if (!batch.includes(containing)) return [];
  const lines = batch.toString().split("\n");
  return lines.flatMap((line) => (line.includes(containing) && read(line)) || []);
}

function read(line: string): SpanRecord | undefined {
  try {
    const span = JSON.parse(line) as SpanRecord;
    const { trace, id, name, process, at, ms, attributes } = span;
    const named = [trace, id, name, process].every((one) => typeof one === "string");
    return named && Number.isFinite(at + ms) && attributes instanceof Object ? span : undefined;
  } catch {
    return undefined;
  }
}
