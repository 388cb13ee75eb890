import { mapConcurrently } from "@plexus/core";
import { isAbandoned } from "../data/leases/expiry.ts";
import { LOCKS } from "../data/leases/leases.ts";
import { decodeRecord } from "../data/leases/record.ts";
import { allowExpiry, expireKey } from "./expiring-keys.ts";
import { CONCURRENCY, type Pass, type Tally } from "./pass.ts";

/**
 * Deletes the names of locks and leases that have been free for `ageMs`. Fencing tokens are sequences of the whole bucket, so a name that
 * is used again gets a higher one. The leases of partitions have longer keys, and stay.
 */
export async function pruneLocks(pass: Pass, ageMs: number, tally: Tally): Promise<void> {
  const bucket = `${pass.runtime.subjects.mesh}-leases`;
  const stream = `KV_${bucket}`;
  const aged = await pass.aged(stream, ageMs);
  if (aged === undefined) return;
  const due: { subject: string; sequence: number }[] = [];
  for (const keys of [`$KV.${bucket}.${LOCKS}.*`, `$KV.${bucket}.*`]) {
    for (let next = 1; ;) {
      pass.throwIfCanceled();
      const from = next;
      const message = await pass.ask(() => pass.js.next(stream, keys, from));
      if (message === undefined || message.storedAt > aged.cutoff) break;
      const { subject, sequence, storedAt, data } = message;
      next = sequence + 1;
      if (subject === `$KV.${bucket}.halts`) continue; // the key of `HaltArchive`, which is no lease
      const record = decodeRecord(data);
      const isFree = record
        ? isAbandoned(storedAt, record.ttlMs, aged.cutoff)
        : message.header("KV-Operation") !== undefined;
      if (isFree && message.header("Nats-TTL") === undefined) due.push({ subject, sequence });
    }
  }
  if (due.length > 0) await allowExpiry(pass, stream);
  await mapConcurrently(due, CONCURRENCY, async (key) => {
    pass.throwIfCanceled();
    if (!(await expireKey(pass, stream, key))) return;
    tally.deleted++;
    tally.bytes += aged.bytes;
  });
}
