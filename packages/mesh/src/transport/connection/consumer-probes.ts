import { RequestError } from "@nats-io/transport-node";
import type { Link } from "./link.ts";

const PROBE_MS = 500;
/** A malformed pull request, which a consumer answers with an error and without a delivery. */
const PROBE = "{";

interface Reader {
  /** The subject of the consumer's pull requests. */
  readonly subject: string;
  /** Called when no broker serves the consumer. */
  gone(): void;
}

/** Each connection's readers, by the name of the broker that has their consumer. */
const ofLinks = new WeakMap<Link, Map<string, Set<Reader>>>();

/**
 * Watches a consumer with one replica in a cluster, until the returned function is called. A broker
 * in lame duck mode ends such consumers silently. Replicas would cost a Raft group for each reader,
 * so a connection probes one consumer on each broker, and the others only when that one is gone.
 */
export function watchConsumer(link: Link, broker: string, reader: Reader): () => void {
  const brokers = ofLinks.getOrInsertComputed(link, () => new Map<string, Set<Reader>>());
  const readers = brokers.getOrInsertComputed(broker, () => {
    const timer = setInterval(() => {
      if (readers.size > 0 && !link.closed) {
        void probeBroker(link, readers);
        return;
      }
      clearInterval(timer);
      brokers.delete(broker);
    }, PROBE_MS).unref();
    return new Set<Reader>();
  });
  readers.add(reader);
  return () => void readers.delete(reader);
}

async function probeBroker(link: Link, readers: ReadonlySet<Reader>): Promise<void> {
  const [first] = readers;
  if (!link.connected || !(await isGone(link, first!))) return;
  await Promise.all(
    Array.from(readers, async (reader) => {
      if (await isGone(link, reader)) reader.gone();
    }),
  );
}

function isGone(link: Link, { subject }: Reader): Promise<boolean> {
  return link.connection.request(subject, PROBE, { timeout: PROBE_MS }).then(
    () => false,
    (error: unknown) => error instanceof RequestError && error.isNoResponders(),
  );
}
