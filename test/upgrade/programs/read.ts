// Finds everything that write.ts has left, and works on with it. Arguments: what write.ts printed. Prints what it has seen.
import { connect } from "@plexus/mesh";
import { Command, remoteGraph } from "@plexus/workflow";
import { Account, Desk, Fills, Flags, Ledger } from "./contracts.ts";
import { review } from "./review.ts";

const left = JSON.parse(process.argv[2]!) as Record<
  "done" | "refused" | "queued" | "later",
  string
> & { token: number };
const placed = new Date("2026-12-19T12:00:00Z");
await using mesh = await connect({ name: "reader" });
const seen: Record<string, unknown> = {};

seen["result"] = await mesh.tasks.get(left.done).result();
const again = await mesh.submit(Desk, "settle", { id: "a", cents: 100, placed }, { key: "a" });
seen["equal key"] = again.id === left.done;
const letter = await mesh.tasks.deadLetters.get(left.refused);
seen["dead letter"] = [letter.input, letter.message];
seen["queued"] = await mesh.tasks.get(left.queued).result();
seen["later"] = await mesh.tasks.get(left.later).result();

const fills: number[] = [];
const { promise: caughtUp, resolve } = Promise.withResolvers<void>();
await mesh.subscribe(
  Fills,
  ({ n }) => {
    fills.push(n);
    if (n === 4) resolve();
  },
  { name: "book" },
);
await caughtUp;
seen["fills"] = fills;

const ada = mesh.get(Account, "ada");
seen["account"] = await ada.read();
seen["repeated command"] = await ada.move(1, { id: "move 199" });
seen["account after it"] = await ada.read();

const ledger = mesh.journal(Ledger);
const booked: number[] = [];
for await (const { data } of ledger.read()) booked.push(data.n);
seen["journal"] = booked;
const { sequence } = await ledger.append("k", { type: "booked", data: { n: 4 } });
const sum = await mesh.project(Ledger, {
  name: "sum",
  store: "bucket",
  initial: 0,
  on: { booked: (total, { data }) => total + data.n },
});
seen["projection"] = await sum.waitFor(sequence);

seen["state"] = (await mesh.state(Flags).get("rollout"))?.value;
seen["bucket"] = (await mesh.bucket("notes").get("one"))?.value;
const lease = await mesh.lease("scheduler");
seen["token rises"] = lease.token > left.token;
await lease.release();

const shop = mesh.workspace("shop", { agent: "bob" });
seen["file"] = (await shop.read("cart.ts")).text;
seen["bytes"] = [...(await shop.read("logo.png")).bytes];
await shop.write("cart.ts", "let price;\n", { message: "rename sum" });
seen["commits"] = (await shop.log()).map(({ message }) => message);

const graph = remoteGraph(mesh, review);
seen["run over"] = (await graph.getState("over")).values.verdict;
const { status, output } = await graph.invoke(new Command({ resume: "yes" }), { thread: "waits" });
seen["run that waited"] = [status, output.log, output.talk.map(({ content }) => content)];
seen["next run"] = (await graph.invoke({}, { thread: "over" })).status;

console.log(`seen ${JSON.stringify(seen)}`);
