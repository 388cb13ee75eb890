import { DiscardPolicy } from "@nats-io/jetstream";
import type { JetStream } from "../jetstream/jetstream.ts";
import { KeyValueStream } from "./key-value-stream.ts";
import type { StoreContext } from "./store-context.ts";

const BUCKET = "+traces";
const KEPT_NS = 24 * 3_600 * 1e9;

/** The trace bucket, with one key per batch of spans. It is small enough to search without an index, and drops its oldest batches. */
export function openTraceStore({ link, subjects }: StoreContext, js: JetStream): KeyValueStream {
  const bucket = `${subjects.mesh}-${BUCKET}`;
  return new KeyValueStream(link, js, {
    name: `KV_${bucket}`,
    prefix: `$KV.${bucket}.`,
    republishPrefix: subjects.bucket(BUCKET, ""),
    storage: "file",
    config: {
      description: "Plexus: the spans of recent traces",
      discard: DiscardPolicy.Old,
      max_bytes: 32 * 1024 * 1024,
      max_msgs: 20_000,
      max_age: KEPT_NS,
      allow_direct: true,
    },
  });
}
