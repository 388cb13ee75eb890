import { coalesced } from "../../base/single-flight.ts";
import type { StreamInfo } from "./broker-api.ts";
import type { JetStream } from "./jetstream.ts";

const readers = new WeakMap<JetStream, Map<string, () => Promise<StreamInfo>>>();

/** A stream's current settings and state, with one request for the callers that ask together. */
export function sharedInfo(js: JetStream, stream: string): Promise<StreamInfo> {
  const byStream = readers.getOrInsertComputed(
    js,
    () => new Map<string, () => Promise<StreamInfo>>(),
  );
  return byStream.getOrInsertComputed(stream, () => coalesced(() => js.info(stream)))();
}
