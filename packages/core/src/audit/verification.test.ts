import { beforeEach, describe, expect, test } from "vitest";
import { timedEvent } from "../contracts/audit-event.ts";
import { TrustAuthority } from "../trust/authority.ts";
import { Identity } from "../trust/identity.ts";
import { auditArchive, verifyAuditArchive } from "./archive.ts";
import { AuditChain, decodeBatch, linkHash, type AuditBatch, type AuditSigner } from "./batch.ts";
import { signAuditCheckpoint, type AuditCheckpoint } from "./checkpoint.ts";
import { proofCheckOf } from "./proof-check.ts";
import { auditEntriesOf, type AuditRecord } from "./record.ts";
import { AuditVerification } from "./verification.ts";

const HOUR = 3_600_000;
let now: number;
let authority: TrustAuthority;
/** Three entries each, of ada, bob, ada, bob, ada. */
let trail: AuditRecord[];
let ada: () => AuditRecord;

const newAuthority = () => TrustAuthority.create("m", { roles: { member: {} } }, () => now);
const check = () => proofCheckOf(() => authority.directory);

/** Its clock stands still, so that later signatures are backdated. */
function signer(name: string, by = authority): AuditSigner {
  const [identity, then] = [Identity.read(by.issue(name, "member", now + 2 * HOUR))!, now];
  return (purpose, bytes) => identity.sign(purpose, bytes, then);
}

function writer(name: string, sign: AuditSigner | undefined): () => AuditRecord {
  const subject = `m.audit.${name}.${name}-1`;
  const chain = new AuditChain(subject, { host: "h", pid: 1 });
  const events = ["a", "b\u202e\ud800", "c"].map((target) =>
    timedEvent({ action: "do", target }, now),
  );
  return () => ({
    sequence: 0,
    storedAt: now,
    subject,
    data: chain.encode(chain.append(events), sign),
  });
}

/** As a broker numbers them whose stream was made anew. */
const numbered = (records: AuditRecord[]) => records.map((one, i) => ({ ...one, sequence: i + 1 }));
const picked = (...order: number[]) => order.map((i) => trail[i]!);

function verify(records: AuditRecord[], checkpoint?: AuditCheckpoint, maxChains?: number) {
  const verification = new AuditVerification(check(), checkpoint, maxChains);
  for (const record of numbered(records)) verification.add(record);
  return verification.finish();
}

function checkpointOf(records: AuditRecord[]): AuditCheckpoint {
  const { sequence, digest, problemCount: accepted } = verify(records);
  return signAuditCheckpoint({ mesh: "m", at: now, sequence, digest, accepted }, signer("eve"));
}

function changed(change: (batch: AuditBatch) => unknown): AuditRecord[] {
  const batch = decodeBatch(trail[2]!.data)!;
  change(batch);
  return trail.with(2, { ...trail[2]!, data: Buffer.from(JSON.stringify(batch)) });
}

function rehash(batch: AuditBatch): string {
  const { hash: _, ...entry } = { ...batch.entries[2]!, target: "x" };
  batch.entries[2] = { ...entry, hash: linkHash(batch.entries[1]!.hash, entry) };
  return batch.entries[2].hash;
}

beforeEach(() => {
  now = Date.now();
  authority = newAuthority();
  ada = writer("ada", signer("ada"));
  const bob = writer("bob", signer("bob"));
  trail = numbered([ada(), bob(), ada(), bob(), ada()]);
});

test("a trail is intact, also with a batch that was sent twice", () => {
  expect(verify(picked(0, 1, 0, 2, 3, 4))).toMatchObject({ intact: true, entries: 15, chains: 2 });
});

test.each<[string, () => AuditRecord[], string, number]>([
  ["an edit", () => changed(({ entries }) => (entries[1]!.target = "x")), "edited", 5],
  ["an edit with new hashes", () => changed(rehash), "edited", 4],
  ["an edit with a new head", () => changed((batch) => (batch.head = rehash(batch))), "forged", 4],
  ["another host", () => changed((batch) => (batch.host = "x")), "forged", 4],
  ["a stripped signature", () => changed((batch) => delete batch.proof), "forged", 4],
  ["a removed entry", () => changed(({ entries }) => entries.splice(1, 1)), "removed", 5],
  ["a shortened batch", () => changed(({ entries }) => entries.pop()), "removed", 6],
  ["an added entry", () => changed(({ entries }) => entries.push(entries[0]!)), "forged", 7],
  ["a moved entry", () => changed(({ entries }) => entries.push(entries.shift()!)), "reordered", 4],
  ["a removed batch", () => picked(0, 1, 3, 4), "removed", 4],
  ["a removed beginning", () => picked(1, 2, 3, 4), "removed", 1],
  ["swapped batches", () => picked(0, 1, 4, 3, 2), "reordered", 4],
  ["a replayed batch", () => picked(0, 1, 2, 0), "reordered", 1],
  ["another member's key", () => [writer("ada", signer("bob"))()], "forged", 1],
  ["another authority", () => [writer("ada", signer("ada", newAuthority()))()], "forged", 1],
])("%s is named with its first entry", (_what, records, kind, entry) => {
  expect(verify(records()).problems[0]).toMatchObject({ kind, chain: "ada-1", entry });
});

test("rubbish and forgeries are reported, a hundred at most, and break no chain", () => {
  const rubbish = Array.from({ length: 150 }, () => ({ ...trail[0]!, data: Buffer.from("{") }));
  const forged = writer("ada", signer("bob"))();
  const report = verify([forged, ...trail.toSpliced(2, 0, ...rubbish)]);
  expect(report).toMatchObject({ entries: 15, problemCount: 151, problems: { length: 100 } });
  expect(auditEntriesOf(forged, check())[0]).toMatchObject({ signature: "invalid" });
});

test.each<[string, () => unknown]>([
  ["expired", () => (now += 2 * HOUR)],
  ["revoked", () => authority.revoke("ada")],
  ["retired", () => [signer("ada"), authority.retireKeys("ada")]],
  ["of a retired root", () => [authority.rotateRoot(), authority.retireRoots()]],
])("entries outlast a key that is %s, and it cannot backdate new ones", (_what, end) => {
  end();
  now += HOUR;
  const problems = [{ kind: "forged", entry: 10 }];
  expect(verify([...trail, ada()])).toMatchObject({ entries: 15, problems });
});

test("with more chains than are remembered, it says how many links were not checked", () => {
  expect(verify(trail, undefined, 1)).toMatchObject({ intact: true, entries: 15, unlinked: 3 });
});

describe("a checkpoint", () => {
  test.each<[string, () => AuditRecord[], string]>([
    ["a cut end", () => picked(0, 1, 2), "removed"],
    ["a removed chain", () => [...picked(0, 2, 4), ada(), ada()], "edited"],
    ["chains in another order", () => picked(1, 0, 2, 3, 4), "edited"],
  ])("reveals %s, which the chains do not", (_what, make, kind) => {
    const records = make();
    expect(verify(records).intact).toBe(true);
    expect(verify(records, checkpointOf(trail)).problems).toMatchObject([{ kind }]);
  });

  test("accepts the problems that its maker saw, and no others", () => {
    const rubbish = { ...trail[0]!, data: Buffer.alloc(0) };
    const seen = [...trail, rubbish];
    const checkpoint = checkpointOf(seen);
    const fine = { intact: true, accepted: 1, checkpointBy: "eve" };
    expect(verify([...seen, ada()], checkpoint)).toMatchObject(fine);
    expect(verify([...seen, rubbish], checkpoint).problems).toMatchObject([{ sequence: 7 }]);
    expect(verify(seen, { ...checkpoint, accepted: 9 }).problems[0]!.kind).toBe("forged");
  });
});

test("an export is intact only with all its lines, unchanged and in their order", async () => {
  const lines = await Array.fromAsync(auditArchive("m", trail, signer("eve")));
  const first = async (some: string[]) =>
    (await verifyAuditArchive(some, check())).problems[0]?.kind;
  expect(lines.join("")).toMatch(/^[ -~]+$/);
  expect(await verifyAuditArchive(lines, check())).toMatchObject({
    intact: true,
    exportedBy: "eve",
  });
  for (const i of lines.keys()) expect(await first(lines.toSpliced(i, 1))).toBe("removed");
  expect(await first(lines.toSpliced(0, 2, lines[1]!, lines[0]!))).toBe("reordered");
  expect(await first([...lines, lines[0]!])).toBe("forged");
  const line = lines[4]!;
  for (let at = 0; at < line.length; at += 7) {
    const other = line.slice(0, at) + (line[at] === "1" ? "2" : "1") + line.slice(at + 1);
    expect(await first(lines.with(4, other))).toBeDefined();
  }
  await expect(first(["{}"])).rejects.toMatchObject({ code: "INVALID_INPUT" });
});
