import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { connect } from "@plexus/mesh";
import { startCluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { Account, hostAccounts } from "../../../../../test/support/account.ts";
import { silent } from "../../../../../test/support/mesh.ts";

const REGISTRY = "KV_stalled-registry";

test("a host in a cluster keeps a working watch, and replaces one that misses its own renewals before a record's ttl", async () => {
  await using cluster = await startCluster();
  await using mesh = await connect({
    servers: cluster.urls,
    mesh: "stalled",
    http: false,
    log: silent,
  });
  await using stack = new AsyncDisposableStack();
  const nats = stack.adopt(await connectNats({ servers: [...cluster.urls] }), (one) => one.close());
  const { consumers } = await jetstreamManager(nats);
  const watches = async () =>
    (await Array.fromAsync(consumers.list(REGISTRY)))
      .filter((one) => one.push_bound)
      .map(({ name }) => name);
  await hostAccounts(mesh);
  await mesh.get(Account, "a").read(undefined, { timeout: "60s" });
  const [first] = await watches();
  await sleep(3_000);
  expect(await watches()).toEqual([first]);

  await consumers.pause(REGISTRY, first!, new Date(Date.now() + 600_000));
  await expect.poll(watches, { timeout: 8_000, interval: 200 }).not.toContain(first);
  await expect.poll(watches, { interval: 200 }).toHaveLength(1);
});
