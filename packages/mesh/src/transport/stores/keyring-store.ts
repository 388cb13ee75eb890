import { TRUST_BUCKET, type Subjects } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import { KeyValueStream } from "./key-value-stream.ts";

/** The bucket in which the authority stores each principal's keyring, by key id. Only the authority creates the stream. */
export function openKeyrings(link: Link, js: JetStream, subjects: Subjects): KeyValueStream {
  const bucket = `${subjects.mesh}-${TRUST_BUCKET}`;
  return new KeyValueStream(link, js, {
    name: `KV_${bucket}`,
    prefix: `$KV.${bucket}.`,
    republishPrefix: subjects.bucket(TRUST_BUCKET, ""),
    storage: "file",
    config: { description: "Plexus: the signed key directory, for each principal" },
    madeByUse: false,
  });
}
