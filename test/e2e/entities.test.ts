import { setTimeout as sleep } from "node:timers/promises";
import { partitionOf } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { startCluster, type NodeProcess } from "@plexus/testing";
import { connect as connectNats } from "@nats-io/transport-node";
import { expect, test, vi } from "vitest";
import { Account, PatientAccount, hostAccounts, type accountHandlers } from "../support/account.ts";
import { startDeposits } from "../support/deposits.ts";
import { faultsOf, readJournal } from "../support/journal.ts";
import { leaderOf } from "../support/leader.ts";
import { fired, gate, inTurn, meshName, silent, upTo, useMeshes } from "../support/mesh.ts";
import { joinExposed } from "../support/moving-work.ts";
import { sized } from "../support/size.ts";
import { startAgent } from "../support/workers.ts";

const meshes = useMeshes();
const keys = upTo(24).map((n) => `key ${n}`);
const REST_MS = sized(600, 0);
const CALLS = sized(100, 200);
const EVERY = { timeout: 90_000, interval: 100 };
const deposit = (note: string, cents = 1) => ({ cents, note });

type Teller = NodeProcess & { readonly instance: string };

/** A process that hosts accounts. */
async function startTeller(args: string[] = []): Promise<Teller> {
  const teller = startAgent(meshes, "teller", args);
  const ready = await teller.waitForLine(/^ready /, 60_000);
  return Object.assign(teller, { instance: ready.slice("ready ".length) });
}

/** Hosts accounts in this process, for an owner that is never killed or paused. */
async function joinTeller(contract = Account): Promise<{ readonly instance: string }> {
  return (await hostAccounts(await meshes.join(), {}, {}, contract)).info;
}

/** Waits until these have all partitions, each a share. */
async function shared(mesh: Mesh, ...instances: string[]): Promise<void> {
  await vi.waitFor(async () => {
    const shards = await mesh.agents.shards(Account);
    const owners = shards.filter(({ state }) => state === "held").map(({ owner }) => owner);
    expect(owners).toHaveLength(Account.partitions);
    expect(new Set(owners)).toEqual(new Set(instances));
  }, EVERY);
}

/** The process that owns a key. */
async function ownerOf<T extends { instance: string }>(
  mesh: Mesh,
  key: string,
  tellers: readonly T[],
): Promise<T> {
  const shards = await mesh.agents.shards(Account);
  const { owner } = shards[partitionOf(key, Account.partitions)]!;
  return tellers.find(({ instance }) => instance === owner)!;
}

/** Every key's state is what was answered, in that order, and the journal is without fault. */
async function expectExactly(mesh: Mesh, answered: Map<string, string[]>): Promise<void> {
  await inTurn(answered, async ([key, notes]) => {
    expect((await mesh.get(Account, key).read()).moves).toEqual(notes);
  });
  expect(faultsOf(await readJournal(await meshes.nats(), meshes.name))).toEqual([]);
}

test("an owner that is killed is replaced soon after its lease; every command is answered and recorded once", async () => {
  const mesh = await meshes.join();
  await using victim = await startTeller();
  const other = await joinTeller();
  await shared(mesh, victim.instance, other.instance);
  const load = startDeposits(mesh, keys, REST_MS);
  await load.more(CALLS);
  load.reset();
  await victim.kill();
  await shared(mesh, other.instance);
  await expect.poll(() => mesh.agents(Account)).toHaveLength(1); // it was called, and did not answer
  await sleep(300);
  const answered = await load.end();
  expect(load.longestMs).toBeLessThan(Account.leaseMs + sized(6_000, 2_000));
  await expectExactly(mesh, answered);
});

test("an owner that stands still for longer than its lease is replaced, and records nothing when it goes on", async () => {
  const mesh = await meshes.join();
  await using hung = await startTeller();
  const other = await joinTeller();
  await shared(mesh, hung.instance, other.instance);
  const mine: string[] = [];
  await inTurn(keys, async (key) => {
    if ((await ownerOf(mesh, key, [hung, other])) === hung) mine.push(key);
  });
  const [direct, durable] = mine as [string, string];
  const called = mesh.get(Account, direct).deposit(deposit("slow 300 direct", 5), { id: "one" });
  const sent = await mesh.get(Account, durable).deposit.send(deposit("slow 300 durable", 7));
  await hung.waitForLine("began slow 300 direct");
  await hung.waitForLine("began slow 300 durable");
  await hung.pause();
  // Both are executed elsewhere, once more; what was begun here ends when another process has long recorded it.
  expect(await called).toBe(5);
  expect(await sent.result()).toBe(7);
  hung.resume();
  await mesh.get(Account, direct).deposit(deposit("after", 1));
  await sleep(1_500);
  const again = deposit("slow 300 direct", 5);
  expect(await mesh.get(Account, direct).deposit(again, { id: "one" })).toBe(5);
  await expectExactly(
    mesh,
    new Map([
      [direct, ["slow 300 direct", "after"]],
      [durable, ["slow 300 durable"]],
    ]),
  );
});

test("owners that join and leave as planned fail no command, keep the order, and let no lease run out", async () => {
  const mesh = await meshes.join();
  await using stack = new AsyncDisposableStack();
  const start = async () => stack.use(await startTeller(["patient"]));
  const leaving = await Promise.all([start(), start()]);
  const owners = leaving.map(({ instance }) => instance);
  await shared(mesh, ...owners);
  const load = startDeposits(mesh, keys, REST_MS);
  const rounds = sized(2, 3);
  await inTurn(upTo(rounds), async (round) => {
    if (leaving.length < rounds) {
      leaving.push(await start());
      owners.push(leaving.at(-1)!.instance);
    } else {
      owners.push((await joinTeller(PatientAccount)).instance);
    }
    await shared(mesh, ...owners.slice(round));
    await load.more(100);
    expect(await leaving[round]!.kill("SIGTERM")).toMatchObject({ code: 0 });
  });
  const answered = await load.end();
  expect(load.longestMs).toBeLessThan(PatientAccount.leaseMs);
  await expectExactly(mesh, answered);
});

test.each([
  ["SIGKILL", [0, 2_500]],
  ["SIGTERM", sized([0], [0, 2_500])],
] as const)("commands under way outlive a broker that ends by %s", async (signal, outagesMs) => {
  const mesh = await meshes.join();
  const [one, two] = [await joinTeller(), await joinTeller()];
  await shared(mesh, one.instance, two.instance);
  const load = startDeposits(mesh, keys, REST_MS);
  await inTurn(outagesMs, async (downMs) => {
    await load.more(CALLS);
    await meshes.broker.restart({ signal, downMs });
  });
  await load.more(CALLS);
  const answered = await load.end();
  expect([...answered.values()].flat().length).toBeGreaterThan(CALLS * (outagesMs.length + 1));
  await expectExactly(mesh, answered);
});

test("durable commands whose sender dies at once are all executed, in the order of each key", async () => {
  const mesh = await meshes.join();
  await using teller = await startTeller();
  await mesh.get(Account, "a").read();
  await using depositor = startAgent(meshes, "depositor", ["100", "a", "b", "c"]);
  await depositor.waitForLine("sent", 60_000);
  await depositor.exited;
  const notes = upTo(100).map(String);
  await inTurn(["a", "b", "c"], async (key) => {
    const account = mesh.get(Account, key);
    await expect.poll(async () => (await account.read()).moves.length).toBe(100);
    expect((await account.read()).moves).toEqual(notes);
    expect(await account.deposit(deposit("99"), { id: "99" })).toBe(100);
  });
  expect(teller.stderr()).toBe("");
});

/** An owner in this process, whom poison cuts off for good. To the broker that is a death. */
async function joinMortal(): Promise<{ readonly exited: Promise<unknown> }> {
  const { mesh, proxy } = await joinExposed(meshes, "teller");
  const died = gate();
  const poisonable: typeof accountHandlers.deposit = async (input, context) => {
    context.emit("deposited", input);
    if (input.note === "poison") {
      await proxy.cut();
      died.open();
      await fired(context.signal);
    }
    return context.state.cents;
  };
  await hostAccounts(mesh, { deposit: poisonable }, { drainTimeout: 1 });
  return { exited: died.opened };
}

test("a durable command that kills every owner is given up after ten at most, with the reason, and those behind it go on", async () => {
  const mesh = await meshes.join();
  const account = mesh.get(Account, "a");
  const poison = await account.deposit.send(deposit("poison"));
  const behind = await account.deposit.send(deposit("behind"));
  const failure = poison.result({ timeout: "170s" }).catch((error: unknown) => error);
  const answered = failure.then(() => behind.result({ timeout: "60s" }));
  let over = false;
  const end = (): boolean => (over = true);
  answered.then(end, end);
  await using stack = new AsyncDisposableStack();
  const start = sized(joinMortal, async () => stack.use(startAgent(meshes, "teller")));
  const live = async (): Promise<number> => {
    for (let deaths = 0; ; deaths++) {
      const teller = await start();
      await Promise.race([teller.exited, answered]);
      if (over) return deaths;
    }
  };
  const [error, balance, one, other] = await Promise.all([failure, answered, live(), live()]);
  expect(error).toMatchObject({
    code: "AGENT_LOST",
    message: expect.stringMatching(/^10 processes/),
  });
  expect(balance).toBe(1);
  // An owner that loses the partition in the moment before it begins cannot take back that it was about to.
  expect(one + other).toBeLessThanOrEqual(10);
  expect(one + other).toBeGreaterThan(5);
}, 240_000);

test("commands under way outlive the leader of the journal in a cluster", async () => {
  await using cluster = await startCluster();
  await using stack = new AsyncDisposableStack();
  const name = meshName();
  const join = async () =>
    stack.use(await connect({ servers: cluster.urls, mesh: name, http: false, log: silent }));
  const [one, two, mesh] = [await join(), await join(), await join()];
  await hostAccounts(one);
  await hostAccounts(two);
  await mesh.get(Account, "a").read(undefined, { timeout: "60s" });
  const load = startDeposits(mesh, keys, REST_MS);
  const nats = await connectNats({ servers: [...cluster.urls], maxReconnectAttempts: -1 });
  stack.defer(() => nats.close());
  await inTurn(upTo(sized(1, 2)), async () => {
    const leader = cluster.brokers[await leaderOf(cluster, `${name}-journal`)]!;
    await load.more(sized(100, 500));
    await leader.kill();
    await load.more(sized(100, 500));
    await leader.restart();
    await cluster.ready();
  });
  const answered = await load.end();
  await inTurn(answered, async ([key, notes]) => {
    expect((await mesh.get(Account, key).read()).moves).toEqual(notes);
  });
  expect(faultsOf(await readJournal(nats, name))).toEqual([]);
}, 180_000);

test("an owner whose broker is behind the others folds all that was recorded, and nothing twice", async () => {
  await using cluster = await startCluster();
  await using stack = new AsyncDisposableStack();
  const name = meshName();
  const leader = await cluster.ready();
  const [slow, fast] = cluster.brokers.filter((broker) => broker !== leader);
  const join = async (servers: string) =>
    stack.use(await connect({ servers, mesh: name, http: false, log: silent }));
  const [mesh, behind, ahead] = [
    await join(leader.url),
    await join(slow!.url),
    await join(fast!.url),
  ];
  await hostAccounts(behind);
  await mesh.get(Account, "a").read(undefined, { timeout: "60s" });
  await inTurn(upTo(50), async (n) => {
    const sends = [mesh, behind, ahead].map((from) =>
      from.get(Account, "b").deposit.send(deposit(`${n}`), { id: `${n}` }),
    );
    await Promise.all(sends); // now and then the cluster says that the first is not stored yet
  });
  const hosted = await hostAccounts(ahead);
  const load = startDeposits(mesh, keys, REST_MS);
  await inTurn(upTo(sized(1, 3)), async () => {
    await load.more(50);
    await slow!.pause();
    await load.more(sized(200, 500));
    slow!.resume();
    await Promise.all([load.more(100), sleep(2_000)]);
  });
  const [answered] = await Promise.all([load.end(), hosted.drain()]);
  await inTurn(answered, async ([key, notes]) => {
    expect((await mesh.get(Account, key).read()).moves).toEqual(notes);
  });
  expect((await mesh.get(Account, "b").read()).moves).toEqual(upTo(50).map(String));
}, 180_000);
