import { unlessConflict } from "../base/expected-errors.ts";
import type { Pass } from "./pass.ts";

const REMOVAL = { "KV-Operation": "DEL", "Nats-TTL": "1s" };

/** Prepares a bucket for {@link expireKey}. */
export async function allowExpiry(pass: Pass, stream: string): Promise<void> {
  const { streams, dryRun } = pass;
  if (dryRun) return;
  const info = await streams.info(stream);
  if (info?.config.allow_msg_ttl !== true) await streams.update(stream, { allow_msg_ttl: true });
}

/** Overwrites a key with an expiring marker, because buckets forbid purges. Returns false if a process has written the key since. */
export async function expireKey(
  pass: Pass,
  stream: string,
  { subject, sequence }: { readonly subject: string; readonly sequence: number },
): Promise<boolean> {
  const options = { headers: REMOVAL, expect: { sequence } };
  const target = pass.runtime.link.toBucket(subject);
  let writes = 0;
  const remove = () => (writes++, pass.js.publish(target, new Uint8Array(0), options));
  if (pass.dryRun || (await unlessConflict(pass.ask(remove)))) return true;
  if (writes === 1) return false;
  // A retried write may conflict with the delete marker of its own first attempt, and that marker may have expired since.
  const found = await pass.ask(() => pass.js.last(stream, subject));
  return found === undefined || found.header("KV-Operation") !== undefined;
}
