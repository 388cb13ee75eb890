const OR_PRUNE = "or free room with the prune that `plexus doctor` suggests";

/** Advice for each of the broker's error codes for limits: what is used up, and which setting to change. */
const SETTINGS: Readonly<Record<number, string>> = {
  10_002: `The account's storage is used up: raise max_file and max_mem in its jetstream limits, ${OR_PRUNE}`,
  10_005: "No server has room for a replica: raise max_file_store and max_memory_store",
  10_023: `The server's storage is used up: raise max_file_store and max_memory_store, ${OR_PRUNE}`,
  10_026: "The account or the stream has as many consumers as it may: raise max_consumers",
  10_027: "The account has as many streams as it may: raise max_streams",
  10_028:
    "Memory for streams is used up: raise max_mem of the account and max_memory_store of the server",
  10_035: "The account is not known to JetStream: define it on the server",
  10_039: "The account may not use JetStream: add `jetstream: enabled` to it",
  10_047:
    "Storage for streams is used up or reserved: raise max_file of the account and max_file_store of the server, or have Plexus reserve less with PLEXUS_STREAM_MAX_BYTES",
  10_052: "The server's limits for streams do not allow it: raise jetstream.limits",
  10_054: "A message is larger than the stream takes: raise its max_msg_size",
  10_077: "The stream is full: raise its max_bytes and max_msgs",
  10_113: "The account wants a size for each stream: set PLEXUS_STREAM_MAX_BYTES",
  10_121: "More deliveries may be unacknowledged than allowed: raise max_ack_pending",
  10_122:
    "The stream is larger than the account allows: raise disk_max_stream_bytes and memory_max_stream_bytes, or lower PLEXUS_STREAM_MAX_BYTES",
  10_125:
    "More messages are asked for at a time than allowed: raise jetstream.limits.max_request_batch",
  10_199: "An atomic batch has more messages than allowed: raise jetstream.limits.batch.max_msgs",
};

/** Advice on what to change when a limit is reached, as a sentence without the final period. */
export function remedyFor(code: number): string {
  return SETTINGS[code] ?? "Raise that limit of the account or the server";
}
