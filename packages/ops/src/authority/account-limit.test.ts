import { topic } from "@plexus/core";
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

test("a cluster of a new authority refuses writes while it can still prune", async () => {
  const config = { jetstream: { max_file_store: 10 * 2 ** 20 } };
  await using secured = await startSecured([], { cluster: true, config, log: silent });
  const { admin, authority, url, brokers } = secured;
  const Scans = topic("scans", { schema: z.string(), durable: true });
  const publish = () => admin.publish(Scans, "x".repeat(100_000));
  const fill = async () => {
    for (let count = 0; count < 200; count++) await publish();
  };
  await expect(fill()).rejects.toMatchObject({ code: "LIMIT_EXCEEDED" });
  const creds = authority.fileOf("admin");
  const access = ["--server", url, "--creds", creds];
  const pruned = await plexus(["prune", "--topics", "1s", "--yes", "--timeout", "30s", ...access]);
  expect(pruned.code).toBe(0);

  const limitCheck = async () => {
    const { stdout } = await plexus(["doctor", "--monitor", brokers[0]!.monitorUrl, ...access]);
    return /^\w+ +account limit .*/m.exec(stdout)?.[0];
  };
  expect(await limitCheck()).toMatch(/^ok .* 24(\.0)? MiB/);
  const policy = ["auth", "policy", "--dir", authority.folder.path, "--max-file"];
  expect((await plexus([...policy, "lots"])).code).toBe(2);
  expect((await plexus([...policy, "none"])).code).toBe(0);
  expect(await limitCheck()).toMatch(/^warning .* cannot prune/);
}, 90_000);
