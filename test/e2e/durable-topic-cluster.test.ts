import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@plexus/mesh";
import { startCluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { inTurn, meshName, silent, upTo } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { scaled } from "../support/time.ts";
import { Entries } from "./agents/entries.ts";

test("a cluster that loses a broker under load loses no event, and stores none twice", async () => {
  await using cluster = await startCluster();
  await using stack = new AsyncDisposableStack();
  const mesh = meshName();
  const join = async (servers: readonly string[]) =>
    stack.use(await connect({ servers, mesh, http: false, log: silent }));
  const [one, two, three] = cluster.urls as [string, string, string];
  const publisher = await join([one, two, three]);
  const members = [await join([two, three, one]), await join([three, one, two])];
  const keys = upTo(8).map((n) => `account-${n}`);
  const got = new Map(keys.map((key) => [key, [] as number[]]));
  let handled = 0;
  await inTurn(members, (member) =>
    member.subscribe(
      Entries,
      ({ account, n }) => {
        got.get(account)!.push(n);
        handled++;
      },
      { name: "ledger", from: "all", ackWait: scaled(2_000) },
    ),
  );
  const each = sized(110, 200);
  const events = each * keys.length;
  const all: Promise<void>[] = [];
  await inTurn(upTo(each), async (n) => {
    if (n === sized(30, 60)) void cluster.brokers[0]!.kill();
    for (const account of keys) {
      all.push(publisher.publish(Entries, { account, n }, { timeout: "40s" }));
    }
    await sleep(10);
  });
  await Promise.all(all);
  const distinct = () => [...got.values()].reduce((sum, list) => sum + new Set(list).size, 0);
  await expect.poll(distinct, { timeout: 30_000 }).toBe(events);
  for (const list of got.values()) expect([...new Set(list)]).toEqual(upTo(each));
  expect(await members[0]!.topics()).toMatchObject([{ events }]);
  const replayed = new Map(keys.map((key) => [key, [] as number[]]));
  const replay = await members[1]!.subscribe(
    Entries,
    ({ account, n }) => void replayed.get(account)!.push(n),
    { from: "all" },
  );
  await replay.caughtUp;
  for (const list of replayed.values()) expect(list).toEqual(upTo(each));
  expect(handled).toBeLessThan(events + 100); // of the last moments before, some were acknowledged in vain
});
