import { sleep, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../../../test/support/cli.ts";
import { silent } from "../../../../test/support/mesh.ts";
import { startSecured } from "../../../../test/support/secured.ts";
import { accountLimit } from "./account-limit.ts";

test.each([
  [1, "auto", undefined],
  [2, "auto", 800],
  [5, "auto", 2_400],
  [3, 7, 7],
  [3, "none", undefined],
  [3, undefined, undefined],
] as const)(
  "%d brokers of 1000 bytes with %s get the limit %s",
  async (servers, maxFile, limit) => {
    const stores = async () => ({ servers, leastBytes: 1_000 });
    expect(await accountLimit({ stores }, maxFile)).toBe(limit);
  },
);

const Scans = topic("scans", { schema: z.string(), durable: true });
const SCAN = "x".repeat(100_000);
const PRUNE = ["prune", "--topics", "1s", "--yes", "--timeout", "30s"];

async function smallCluster() {
  const config = { jetstream: { max_file_store: 10 * 2 ** 20 } };
  const secured = await startSecured([], { cluster: true, config, log: silent });
  const { admin, authority, url } = secured;
  return {
    secured,
    access: ["--server", url, "--creds", authority.fileOf("admin")],
    policy: ["auth", "policy", "--dir", authority.folder.path, "--max-file"],
    async fill(pauseMs: (count: number) => number) {
      for (let count = 0; count < 200; count++) {
        await admin.publish(Scans, SCAN);
        await sleep(pauseMs(count));
      }
    },
    [Symbol.asyncDispose]: () => secured[Symbol.asyncDispose](),
  };
}

test("a prune fails if full brokers have left a topic's stream without a leader", async () => {
  await using cluster = await smallCluster();
  expect((await plexus([...cluster.policy, "none"])).code).toBe(0);
  await expect(cluster.fill(() => 0)).rejects.toThrow("The server's storage is used up");
  const pruned = await plexus([...PRUNE, ...cluster.access]);
  expect(pruned).toMatchObject({ code: 1, stdout: expect.stringContaining("Not pruned, topics") });
});

test("a cluster of a new authority refuses writes while it can still prune", async () => {
  await using cluster = await smallCluster();
  const { access, policy, secured } = cluster;
  const { admin, brokers } = secured;
  // Brokers share their use every 1.5 s. At full speed, a writer fills so small a store sooner.
  const filling = cluster.fill((count) => (count < 60 ? 0 : 150));
  await expect(filling).rejects.toThrow("The account's storage is used up");
  await sleep(1_100); // every event must be older than the prune's age
  expect((await plexus([...PRUNE, ...access])).code).toBe(0);
  expect(await admin.topics.list()).toMatchObject([{ topic: "scans", events: 0 }]);

  const limitCheck = async () => {
    const { stdout } = await plexus(["doctor", "--monitor", brokers[0]!.monitorUrl, ...access]);
    return /^\w+ +account limit .*/m.exec(stdout)?.[0];
  };
  expect(await limitCheck()).toMatch(/^ok .* 24(\.0)? MiB/);
  expect((await plexus([...policy, "lots"])).code).toBe(2);
  expect((await plexus([...policy, "none"])).code).toBe(0);
  expect(await limitCheck()).toMatch(/^warning .* cannot prune/);
}, 90_000);
