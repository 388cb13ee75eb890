// Four parties in one process, each with its own key, directory and connections. The trades are synthetic.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import type { MeshError } from "@plexus/core";
import { replicaKey, replicate } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { reviewBills } from "./bookkeeper.ts";
import { Ledger } from "./ledger.ts";

process.env["PLEXUS_LOG_LEVEL"] ??= "error";
const keys = { bakery: replicaKey(), farm: replicaKey(), mill: replicaKey(), notary: replicaKey() };
const replicas = Object.fromEntries(
  Object.entries(keys).map(([name, key]) => [name, key.publicKey]),
);
const group = replicate(Ledger, { replicas, faults: 1 });

await using stack = new AsyncDisposableStack();
const folder = mkdtempSync(join(tmpdir(), "plexus-ledger-"));
stack.defer(() => rmSync(folder, { recursive: true }));
const { url: via } = stack.use(await startBroker());

async function party(name: keyof typeof keys) {
  const key = keys[name].secret;
  return {
    replica: stack.use(await group.host({ key, via, directory: join(folder, name) })),
    ledger: stack.use(await group.client({ key, via })),
  };
}

console.log("A farm, a mill and a bakery keep one ledger. The bakery operates the broker.");
console.log("Three parties cannot outvote a liar, so a notary runs a fourth replica.");
const [bakery, farm, mill, notary] = await Promise.all([
  party("bakery"),
  party("farm"),
  party("mill"),
  party("notary"),
]);

console.log("\nThey send bills, and each one's agent checks them against its orders.");
await farm.ledger.execute({ type: "bill", id: "wheat", debtor: "mill", euros: 400 });
await mill.ledger.execute({ type: "bill", id: "flour", debtor: "bakery", euros: 650 });
await bakery.ledger.execute({ type: "bill", id: "cake", debtor: "farm", euros: 9_000 });
await reviewBills("mill", [{ id: "wheat", creditor: "farm", euros: 400 }], mill.ledger);
await reviewBills("bakery", [{ id: "flour", creditor: "mill", euros: 650 }], bakery.ledger);
await reviewBills("farm", [], farm.ledger);

console.log("\nThe bakery accepts its own bill.");
await bakery.ledger
  .execute({ type: "accept", id: "cake" })
  .catch((error: MeshError) => console.log(`  refused: ${error.message}`));

console.log("\nIt tries again in the farm's name, which its broker allows.");
const fake = replicaKey();
const forgery = replicate(Ledger, { replicas: { ...replicas, farm: fake.publicKey } });
await stack
  .use(await forgery.client({ key: fake.secret, via }))
  .execute({ type: "accept", id: "cake" }, { timeout: "300ms" })
  .catch((error: MeshError) =>
    console.log(`  ${error.code}: the replicas know the farm's key, and ignore it`),
  );

console.log("\nIt switches off its replica, the first primary.");
await bakery.replica.close();
await mill.ledger.execute({ type: "bill", id: "bran", debtor: "farm", euros: 30 });
await reviewBills("farm", [{ id: "bran", creditor: "mill", euros: 30 }], farm.ledger);

const bills = await notary.ledger.execute({ type: "read" });
const all = [await party("bakery"), farm, mill, notary];
while (!all.every(({ replica }) => isDeepStrictEqual(replica.state, bills))) await sleep(20);
console.log("\nIts replica returns and catches up. All four now say:");
for (const { debtor, creditor, euros, status } of bills)
  if (status === "owed") console.log(`  ${debtor} owes ${creditor} €${euros}`);
