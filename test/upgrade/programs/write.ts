// Leaves something in everything that a broker stores. Prints what another process needs to find it.
import { connect } from "@plexus/mesh";
import { Command, remoteGraph } from "@plexus/workflow";
import { Account, Archive, Desk, Fills, Flags, Ledger } from "./contracts.ts";
import { waitForDesks } from "./desks.ts";
import { review } from "./review.ts";

const placed = new Date("2026-12-19T12:00:00Z");
await using mesh = await connect({ name: "writer" });
await waitForDesks(mesh, 1);

const done = await mesh.submit(Desk, "settle", { id: "a", cents: 100, placed }, { key: "a" });
await done.result();
const flaky = await mesh.submit(Desk, "settle", { id: "flaky", cents: 100, placed });
await flaky.result();
const refused = await mesh.submit(Desk, "refuse", "no such order");
await refused.result().catch(() => undefined);
const queued = await mesh.submit(Archive, "keep", "this", { priority: "high", tenant: "ada" });
const later = await mesh.submit(Archive, "keep", "later", { delay: "6s" });

for (const n of [1, 2, 3, 4]) {
  await mesh.publish(Fills, { account: "ada", n }, { id: `ada-${n}` });
  if (n !== 2) continue;
  const { promise, resolve } = Promise.withResolvers<void>();
  const book = await mesh.subscribe(Fills, (fill) => void (fill.n === 2 && resolve()), {
    name: "book",
    from: "all",
  });
  await promise;
  await book.unsubscribe();
}

const ada = mesh.get(Account, "ada");
for (let n = 0; n < 200; n++) await ada.move(1, { id: `move ${n}` }); // more than a snapshot's worth
await (await ada.move.send(50, { id: "sent" })).result();

const ledger = mesh.journal(Ledger);
const { sequence } = await ledger.append("k", { type: "booked", data: { n: 1 } });
await ledger.appendAll([
  { key: "k", events: { type: "booked", data: { n: 2 } }, expected: sequence },
  { key: "l", events: { type: "booked", data: { n: 3 } }, expected: "none" },
]);
const sum = await mesh.project(Ledger, {
  name: "sum",
  store: "bucket",
  initial: 0,
  on: { booked: (total, { data }) => total + data.n },
});
await sum.caughtUp;

await mesh.state(Flags).set("rollout", { share: 0.25, since: placed });
await mesh.bucket("notes").put("one", { text: "kept", at: placed });
const lease = await mesh.lease("scheduler");
await lease.release();

const shop = mesh.workspace("shop", { agent: "ada" });
await shop.write("cart.ts", "let total;\n", { message: "begin the cart" });
await shop.write("cart.ts", "let sum;\n", { message: "rename total" });
await shop.write("logo.png", new Uint8Array([137, 80, 78, 71]), { message: "add a logo" });

const graph = remoteGraph(mesh, review);
const waiting = await graph.invoke({}, { thread: "waits" });
await graph.invoke({}, { thread: "over" });
await graph.invoke(new Command({ resume: "no" }), { thread: "over" });

console.log(
  `written ${JSON.stringify({
    done: done.id,
    refused: refused.id,
    queued: queued.id,
    later: later.id,
    token: lease.token,
    waiting: waiting.status,
  })}`,
);
