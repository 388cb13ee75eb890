import { MeshError, escapeKey, unescapeKey } from "@plexus/core";
import type { JetStream } from "../jetstream/jetstream.ts";
import type { KeyValueStream } from "./key-value-stream.ts";
import { openValues } from "./leaderless-stream.ts";
import type { StoreContext } from "./store-context.ts";

/** A bucket's storage settings. The first process that uses the bucket fixes them. */
export interface BucketSettings {
  readonly storage: "file" | "memory";
  /** The default time to live of values. Only for `memory` storage. */
  readonly ttlMs: number | undefined;
  /** The size limit. A full in-memory bucket drops its oldest values. */
  readonly maxBytes: number | undefined;
}

const NS_PER_MS = 1_000_000;

/** The stream of one bucket of the mesh. Its keys are any text, escaped by {@link checkedKey}. */
export function openBucket(
  context: StoreContext,
  js: JetStream,
  name: string,
  { storage, ttlMs = 0, maxBytes = -1 }: BucketSettings,
): KeyValueStream {
  const bucket = `${context.subjects.mesh}-${name}`;
  return openValues(context, js, {
    name: `KV_${bucket}`,
    prefix: `$KV.${bucket}.`,
    republishPrefix: context.subjects.bucket(name, ""),
    storage,
    config: {
      description: "Plexus: small values that processes share",
      max_bytes: maxBytes,
      max_age: ttlMs * NS_PER_MS,
    },
  });
}

export function checkedKey(key: string): string {
  const escaped = escapeKey(key);
  if (unescapeKey(escaped) === key) return escaped;
  throw new MeshError(
    "INVALID_INPUT",
    `A key of ${key.length} characters is too long for a bucket.`,
  );
}
