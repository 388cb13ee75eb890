import { agent, state } from "@plexus/core";
import { startCluster } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { Account, hostAccounts } from "../../../../../test/support/account.ts";
import { silent } from "../../../../../test/support/mesh.ts";
import { connect } from "../../mesh.ts";

const Flags = state("flags", { schema: z.number() });
const Desk = agent("desk", {
  capabilities: { run: { input: z.null(), output: z.null(), durable: true } },
});

test("without a majority of brokers, what times out names that reason, and accepted work outlives it", async () => {
  await using cluster = await startCluster();
  const [own, ...others] = cluster.brokers;
  await using mesh = await connect({ servers: own!.url, http: false, log: silent });
  await hostAccounts(mesh);
  const task = await mesh.submit(Desk, "run", null);
  const timeout = "6s";
  const operations: (() => Promise<unknown>)[] = [
    () => mesh.state(Flags).set("a", 1, { timeout }),
    () => mesh.state(Flags).get("a", { timeout }),
    () => mesh.get(Account, "ada").deposit({ cents: 1, note: "a" }, { timeout }),
    async () => (await mesh.lease("one", { wait: timeout })).release(),
    async () => (await mesh.lock("two", { intent: "try", wait: timeout })).release(),
  ];
  for (const operation of operations)
    await expect.poll(() => operation().then(() => true)).toBe(true);
  await Promise.all(others.map((broker) => broker.kill()));
  operations.push(() => task.result({ timeout }));
  const said = await Promise.all(operations.map((operation) => operation().catch(String)));
  expect(said).toEqual(operations.map(() => expect.stringContaining("more than half")));

  await Promise.all(others.map((broker) => broker.restart()));
  await mesh.host(Desk, { run: () => null });
  expect(await task.result()).toBeNull();
  await own!.kill();
});
