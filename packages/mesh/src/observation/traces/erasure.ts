import { unlessConflict } from "../../base/expected-errors.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import { openTraceStore } from "../../transport/stores/trace-store.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import type { Batch } from "./batches.ts";
import { spansIn } from "./record.ts";

/** Selects a thread's traces that began no later than `before`, in ms since the epoch. */
export interface ThreadPast {
  readonly graph: string;
  readonly thread: string;
  readonly before: number;
}

/** Deletes from the store the traces that a thread took part in. @param traces ids found so far, to which this adds new ones */
export async function eraseTraces(
  runtime: Runtime,
  batches: readonly Batch[],
  { graph, thread, before }: ThreadPast,
  traces: Set<string>,
): Promise<void> {
  for (const { bytes } of batches) {
    for (const { trace, at, attributes } of spansIn(bytes, JSON.stringify(thread))) {
      const isOwn =
        attributes["plexus.threads"] === graph && attributes["gen_ai.conversation.id"] === thread;
      if (isOwn && at <= before) traces.add(trace);
    }
  }
  const { link, subjects, client } = runtime;
  const js = new JetStream(link, `${subjects.inbox(client)}.${newId()}`);
  const ids = [...traces];
  try {
    const store = openTraceStore(runtime, js);
    for (const { key } of batches.filter(({ bytes }) => ids.some((id) => bytes.includes(id)))) {
      // The loop repeats after each write, until the batch holds none of the traces.
      for (let stored; (stored = await store.read(key));) {
        const spans = spansIn(Buffer.from(stored.value));
        const kept = spans.filter(({ trace }) => !traces.has(trace));
        if (kept.length === spans.length) break;
        const lines = Buffer.from(kept.map((span) => JSON.stringify(span)).join("\n"));
        await unlessConflict(store.write(key, lines, { revision: stored.revision }));
      }
    }
  } finally {
    js.close();
  }
}
