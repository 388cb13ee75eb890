import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@plexus/mesh";
import { startCluster, type NodeProcess } from "@plexus/testing";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { expect, test } from "vitest";
import { leaderOf } from "../support/leader.ts";
import { fired, inTurn, meshName, silent, upTo, useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { scaled } from "../support/time.ts";
import { startAgent } from "../support/workers.ts";

const meshes = useMeshes();

const TTL_MS = scaled(2_000);
/** What a take-over may need beyond the ttl. Only the full form has the machine for itself. */
const SLACK_MS = sized(8_000, 1_000);

/** Starts a process that wants the lease; `acquired` tells its token and when that was. */
async function startLessee(ttlMs = TTL_MS) {
  const process = startAgent(meshes, "lessee", ["one", String(ttlMs)]);
  await process.waitForLine("ready");
  return {
    process,
    acquired: async () => {
      const [, token, at] = (await process.waitForLine("acquired", 20_000)).split(" ");
      return { token: Number(token), at: Number(at) };
    },
    [Symbol.asyncDispose]: () => process[Symbol.asyncDispose](),
  };
}

/** Waits for the lease in this process. */
async function standBy(ttl = TTL_MS) {
  const mesh = await meshes.join();
  const lease = mesh.lease("one", { ttl, wait: "60s" });
  const acquired = lease.then(({ token }) => ({ token, at: Date.now() }));
  acquired.catch(() => undefined); // the test is told
  return { acquired: () => acquired };
}

test("a holder that is killed is replaced soon after the ttl", async () => {
  await using first = await startLessee();
  const { token } = await first.acquired();
  const second = await standBy();
  await sleep(TTL_MS); // some renewals
  const killed = Date.now();
  await first.process.kill();
  const next = await second.acquired();
  expect(next.token).toBeGreaterThan(token);
  expect(next.at - killed).toBeLessThan(TTL_MS + SLACK_MS);
});

test("a holder that ends in an orderly way is replaced at once", async () => {
  await using first = await startLessee(60_000);
  await first.acquired();
  const second = await standBy();
  await sleep(scaled(200));
  const ended = Date.now();
  await first.process.kill("SIGTERM");
  expect((await second.acquired()).at - ended).toBeLessThan(SLACK_MS);
});

test("a holder that stood still past its ttl finds out that it has lost, and is fenced", async () => {
  await using first = await startLessee();
  const { token } = await first.acquired();
  const second = await standBy(60_000);
  await sleep(scaled(200));
  await first.process.pause();
  const next = await second.acquired();
  expect(next.token).toBeGreaterThan(token);
  await sleep(scaled(500));
  const resumed = Date.now();
  first.process.resume();
  const [, code, held, at] = (await first.process.waitForLine("ended")).split(" ");
  expect([code, held]).toEqual(["FENCED", "false"]);
  expect(Number(at) - resumed).toBeLessThan(SLACK_MS / 2);
  const mesh = await meshes.join();
  const details = { token: next.token }; // it has not got it back
  await expect(mesh.lease("one", { wait: 0 })).rejects.toMatchObject({ details });
});

test("each time the leader is killed or stands still another one leads soon after the ttl", async () => {
  await using stack = new AsyncDisposableStack();
  const [ttlMs, failures] = sized([3_000, 2], [1_000, 6]);
  const terms: { process: NodeProcess; token: number; at: number }[] = [];
  const follow = async (process: NodeProcess): Promise<void> => {
    for await (const line of process.lines()) {
      const [what, token, at] = line.split(" ");
      if (what === "leads") terms.push({ process, token: Number(token), at: Number(at) });
    }
  };
  const start = async (): Promise<void> => {
    const process = stack.use(startAgent(meshes, "candidate", ["one", String(ttlMs)]));
    await process.waitForLine("ready");
    void follow(process);
  };
  await Promise.all([start(), start(), start()]);
  await expect.poll(() => terms.length).toBe(1);
  await inTurn(upTo(failures), async (n) => {
    const { process, token } = terms.at(-1)!;
    await sleep(scaled(500));
    const failed = Date.now();
    await (n % 2 === 0 ? process.pause() : process.kill());
    await expect.poll(() => terms.length).toBe(n + 2);
    expect(terms.at(-1)!.token).toBeGreaterThan(token);
    expect(terms.at(-1)!.at - failed).toBeLessThan(ttlMs + SLACK_MS);
    process.resume();
    if (n % 2 === 0) await process.waitForLine(`led ${token}`);
    else await start();
  });
  expect(terms).toHaveLength(failures + 1);
});

test("in a cluster a lease outlives the leader of its bucket, and tokens go on rising", async () => {
  await using cluster = await startCluster();
  await using stack = new AsyncDisposableStack();
  const mesh = meshName();
  const join = async (servers: readonly string[]) =>
    stack.use(await connect({ servers, mesh, http: false, log: silent }));
  const [one, two, three] = cluster.urls as [string, string, string];
  const holder = await join([one, two, three]);
  const waiter = await join([two, three, one]);
  const lease = await holder.lease("one", { ttl: scaled(20_000) });
  const waiting = waiter.lease("one", { wait: "2m" });
  const nats = await connectNats({ servers: [...cluster.urls] });
  stack.defer(() => nats.close());
  const info = await (await jetstreamManager(nats)).streams.info(`KV_${mesh}-leases`);
  expect(info.config.num_replicas).toBe(3);
  const leader = await leaderOf(cluster, `KV_${mesh}-leases`);
  await cluster.brokers[leader]!.kill();
  await sleep(scaled(22_000)); // longer than it lives without a renewal
  expect(lease.held).toBe(true);
  await cluster.brokers[leader]!.restart();
  await cluster.ready();
  const released = performance.now();
  await lease.release();
  const next = await waiting;
  expect(performance.now() - released).toBeLessThan(sized(10_000, 5_000));
  expect(next.token).toBeGreaterThan(lease.token);
  expect(await fired(lease.signal)).toMatchObject({ code: "CANCELED" });
});
