import { agent } from "@plexus/core";
import { connect, probeBroker, type JetStreamReport } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../../../../test/support/mesh.ts";
import { accountChecks } from "./account.ts";

const Printer = agent("printer", {
  capabilities: { print: { input: z.number(), output: z.string(), durable: true } },
});
const ROOM = 256 * 1024;
const small = Array.from({ length: 30 }, () => 1);

test.each([
  { when: "its results differ in size", sizes: [...small, 240_000], status: "fail" },
  { when: "only a large result does not fit", sizes: [...small, 150_000], status: "warn" },
  { when: "the account is what is full", sizes: [240_000], status: "fail", ofAccount: true },
  { when: "the user may not list streams", sizes: [240_000], status: "fail", user: "blind" },
])(
  "the stream of results is named when $when",
  async ({ sizes, status, ofAccount, user = "a" }) => {
    const permissions = { publish: { deny: ["$JS.API.STREAM.NAMES"] } };
    const users = [
      { user: "a", password: "p" },
      { user: "blind", password: "p", permissions },
    ];
    const jetstream = { max_mem: 1e9, max_file: ofAccount ? ROOM : 1e9 };
    await using broker = await startBroker({ config: { accounts: { A: { users, jetstream } } } });
    const access = { servers: [broker.url], user: "a", password: "p" };
    const streams = ofAccount ? {} : { maxBytes: ROOM };
    await using mesh = await connect({ ...access, streams, http: false, log: silent });
    await mesh.host(Printer, { print: (size) => "x".repeat(size) });
    for (const size of sizes) await (await mesh.submit(Printer, "print", size)).result();
    const report = await probeBroker({ ...access, user, timeoutMs: 2_000 });
    const checks = accountChecks(report.jetstream as JetStreamReport, "plexus");
    expect(checks.filter(({ detail }) => detail.includes("plexus-results"))).toMatchObject([
      { status, remedy: expect.stringMatching(ofAccount ? /max_file/ : /max.bytes/) },
    ]);
  },
);

test("a stream that runs out of consumers is named, also under the server's default limit", async () => {
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, http: false, log: silent });
  await mesh.host(Printer, { print: String });
  const probed = await probeBroker({ servers: [broker.url], timeoutMs: 2_000 });
  const report = probed.jetstream as JetStreamReport;
  const tasks = report.use!.find(({ store }) => store === "plexus-tasks")!;
  expect(tasks.consumers).toEqual({ count: 3, limit: 1_000_000 });
  const at = (count: number, limit?: number) =>
    accountChecks({ ...report, use: [{ ...tasks, consumers: { count, limit } }] }, "plexus").find(
      ({ check }) => check === "consumers",
    );
  expect(at(3)).toMatchObject({ status: "ok", detail: expect.stringContaining("at most 1000") });
  expect(at(3, 5_000)?.detail).toContain("at most 5000 of each stream,");
  expect(at(800)).toMatchObject({ status: "warn" });
  expect(at(1_000)).toMatchObject({ status: "fail", detail: "plexus-tasks has 1000 of 1000" });
  expect(at(1_000, 5_000)).toMatchObject({ status: "ok" });
  expect(at(1_200)).toMatchObject({ status: "ok" });
});
