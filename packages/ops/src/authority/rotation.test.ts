import { readFileSync } from "node:fs";
import { agent, role, sleep } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { metric, silent } from "../../../../test/support/mesh.ts";
import { startSecured } from "../../../../test/support/secured.ts";
import { sized } from "../../../../test/support/size.ts";
import { overlapping, type Key } from "./rotation.ts";

const numbers = { input: z.number(), output: z.number() };
const capabilities = {
  ask: { ...numbers, idempotent: true },
  work: { ...numbers, durable: true },
} as const;
const Worker = agent("worker", { capabilities });
const Late = agent("late", { capabilities });
const handlers = { ask: (n: number) => 2 * n, work: (n: number) => 2 * n };
const roles = [
  role("host", { hosts: [Worker, Late] }),
  role("client", { calls: [Worker], submits: [Worker, Late] }),
];

test("every key of a confidential mesh is replaced under load: no call fails, and no task is lost", async () => {
  await using secured = await startSecured(roles, {
    protection: "confidential",
    overlapMs: 300,
    log: silent,
  });
  const { authority, steward } = secured;
  const [host, client] = [
    await secured.join("host", "host"),
    await secured.join("client", "client"),
  ];
  const old = readFileSync(authority.fileOf("client"), "utf8");
  await host.host(Worker, handlers);
  const stored = await client.submit(Late, "work", 21);

  const failures: unknown[] = [];
  const stop = new AbortController();
  const repeat = async (one: (n: number) => Promise<number>): Promise<number> => {
    let n = 0;
    for (; !stop.signal.aborted; n++) {
      const answer = await one(n).catch((error: unknown) => error);
      if (answer !== 2 * n) failures.push(answer);
      await sleep(sized(25, 5));
    }
    return n;
  };
  const call = (n: number) => client.get(Worker).ask(n);
  const task = async (n: number) => (await client.submit(Worker, "work", n)).result();
  const load = Promise.all([call, call, call, call, task, task].map(repeat));

  const renewals = () =>
    Promise.all([host, client].map((mesh) => metric(mesh, "plexus_credentials_renewals_total")));
  /** Sooner than `untilUnused` would allow: the old connections are idle, but still open. */
  const replace = async (keys: Key[], times: number): Promise<void> => {
    for (const key of keys) await authority.rotate(key);
    await secured.push();
    await expect.poll(renewals).toEqual([times, times]);
    await sleep(1_000);
    for (const key of keys) await authority.retire(key);
    await secured.push();
  };
  const restart = () => secured.brokers[0]!.restart({ config: secured.configOf(0) });
  try {
    await replace(
      [
        { kind: "principal", name: "client" },
        { kind: "role", name: "host" },
      ],
      1,
    );
    await authority.rotate({ kind: "epoch" });
    await replace([{ kind: "root" }], 2);

    const operator = { kind: "operator" } as const;
    await authority.rotate(operator);
    await secured.push();
    await expect(steward.untilUnused(operator, 0)).rejects.toThrow("do not know the new key");
    await restart();
    await steward.untilUnused(operator, 0);
    await authority.retire(operator);
    await secured.push();
    await call(1);
    await restart();
    await secured.push();
  } finally {
    stop.abort();
  }

  expect(Math.min(...(await load))).toBeGreaterThan(10);
  expect(failures).toEqual([]);
  await (await secured.join("late", "host")).host(Late, handlers);
  expect(await stored.result()).toBe(42);
  const state = authority.folder.load();
  expect(overlapping(state)).toEqual([]);
  expect(state.trust.directory.epochs).toHaveLength(4); // the first, one asked for, one after each retirement
  await expect(connect({ servers: secured.url, creds: old })).rejects.toMatchObject({
    code: "UNAUTHORIZED",
  });
});
