import { AuditVerification, MeshError, signAuditCut } from "@plexus/core";
import { ignoring } from "../base/expected-errors.ts";
import { checkFor, signerFor } from "../trust/audit/proofs.ts";
import { readRecords } from "../trust/audit/reader.ts";
import { AuditServices } from "../trust/audit/services.ts";
import { isFull, type Pass, type Tally } from "./pass.ts";

const LEASE = "plexus-prune-audit";

/**
 * Deletes the oldest records of the audit trail. The stream's metadata keeps a signed hash of the deleted records, from which verification
 * continues. The last record is never deleted.
 */
export async function pruneAudit(pass: Pass, ageMs: number, tally: Tally): Promise<void> {
  const { runtime, session, dryRun } = pass;
  const services = new AuditServices(runtime);
  const { store } = services;
  await using held = new AsyncDisposableStack();
  held.defer(() => services.close());
  if ((await store.bounds()) === undefined) return;
  if (!dryRun) {
    // Continue without the lease if the store is full, because no other process can write a lease then either.
    const acquiring = session.leases.acquire(LEASE, { wait: 0 });
    held.use(await acquiring.catch(ignoring(isFull)));
    await store.endCut();
  }
  const aged = (await pass.aged(store.stream, ageMs))!;
  const upTo = Math.min(aged.last - 1, await pass.lastOld(store.stream, aged));
  const { cut } = (await store.bounds())!;
  if (upTo < aged.first) return;
  const verification = new AuditVerification(checkFor(runtime));
  verification.begin(cut);
  for await (const record of readRecords(services, "all", upTo, pass.signal))
    verification.add(record);
  const { signatures, sequence, digest, problemCount, pruned } = verification.finish();
  if (signatures === "unchecked") {
    throw new MeshError("UNAUTHORIZED", "The trail is signed, so pruning it needs an identity.");
  }
  const problems = problemCount + (pruned?.problems ?? 0);
  const note = { mesh: session.mesh, at: Date.now(), sequence, digest, accepted: problems };
  if (!dryRun) await store.cut(signAuditCut(note, signerFor(runtime)));
  tally.deleted = sequence - aged.first + 1;
  tally.bytes = tally.deleted * aged.bytes;
}
