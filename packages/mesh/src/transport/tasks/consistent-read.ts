import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Link } from "../connection/link.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import type { StoredMessage } from "../jetstream/stored-message.ts";

const LAG_MS = 10; // pause before asking a lagging replica again
const LAGGING_MS = 5_000; // time allowed for a broker that hung to catch up
const CLEARING_MS = 60_000; // an election takes 4 to 9 s, and a busy machine may need several
const CLEAR_AGAIN_MS = 500;
/** The subject token of the marker messages (barriers) that consistent reads write to the task streams. No task has such a subject. */
const BARRIER = "barrier";
const EXPIRING = { headers: { "Nats-TTL": "15s" } };
const NOTHING = new Uint8Array(0);

interface ConsistentRead {
  readonly stream: string;
  readonly subject: string;
  /** How the barrier leaves the stream: by the stream's max age, by its own TTL, or by a purge. */
  readonly removal: "max-age" | "ttl" | "purge";
}

/**
 * A strongly consistent read of a subject's last message. In a cluster it first writes a barrier, which a majority confirms, so a replica
 * that has the barrier has every earlier confirmed write. Rejects with `TIMEOUT` or `NOT_CONNECTED` if none catches up.
 */
export async function consistentRead(
  link: Link,
  js: JetStream,
  { stream, subject, removal }: ConsistentRead,
): Promise<StoredMessage | undefined> {
  if (!link.clustered) return js.last(stream, subject);
  const [covered = ""] = (await js.info(stream)).config.subjects;
  const barrier = covered.replace(">", `${BARRIER}.${randomUUID()}`);
  try {
    const sequence = await js.publish(barrier, NOTHING, removal === "ttl" ? EXPIRING : {});
    for (const giveUpAt = nowMs() + LAGGING_MS; nowMs() < giveUpAt;) {
      // The loop repeats only if the answering replica is behind.
      const found = await js.lastOf(stream, [subject, barrier]);
      if (found.some((message) => message.sequence === sequence)) {
        return found.findLast((message) => message.sequence !== sequence);
      }
      await sleep(LAG_MS);
    }
    throw new MeshError("TIMEOUT", `No broker has caught up with stream ${stream}.`);
  } finally {
    if (removal === "purge") void purge(link, js, stream, barrier);
  }
}

/** Removes a consistent read's marker message from the task stream, retrying while the stream has no leader. */
async function purge(link: Link, js: JetStream, stream: string, barrier: string): Promise<void> {
  for (const giveUpAt = nowMs() + CLEARING_MS; nowMs() < giveUpAt && !link.closed;) {
    try {
      await js.purge(stream, barrier);
      return;
    } catch {
      await sleep(CLEAR_AGAIN_MS, undefined, { ref: false });
    }
  }
}
