import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, role, sleep, topic } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { startBroker, startProxy } from "@plexus/testing";
import { Command, END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { sessionOf } from "../../../packages/mesh/src/session-of.ts";
import { silent, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { scaled } from "../../support/time.ts";

const meshes = useMeshes();
const SOON = { timeout: 15_000 };
const job = { input: z.string(), output: z.string(), durable: { retry: { attempts: 1 } } };
const Kiln = agent("kiln", {
  capabilities: { fire: { ...job, durable: { ...job.durable, ackWait: scaled(2_000) } } },
});
const Orders = topic("orders", { schema: z.string(), durable: true });
const Studio = agent("studio", {
  capabilities: { make: job, take: { on: Orders, durable: job.durable } },
});
const bug = () => new MeshError("INVALID_INPUT", "a bug");
const letters = (mesh: Mesh) => mesh.tasks.deadLetters.list();

/** Hosts the kiln until it has fired this many pots. Returns all that it fires. */
async function fire(mesh: Mesh, count: number): Promise<string[]> {
  const fired: string[] = [];
  await mesh.host(Kiln, { fire: (pot) => (fired.push(pot), `fired ${pot}`) });
  const done = () => mesh.tasks.list({ agent: "kiln", state: "completed" });
  await expect.poll(done, SOON).toHaveLength(count);
  return fired;
}

async function pruneResults(mesh: Mesh): Promise<void> {
  const left = async () => {
    await mesh.prune({ results: "1s" }, { once: true });
    return mesh.tasks.list({ agent: "kiln" });
  };
  await expect.poll(left, SOON).toEqual([]);
}

/** Hosts a studio whose handlers submit two children, and then fail unless they are mended. */
function openStudio(mesh: Mesh, state: { isMended: boolean }, seen: string[] = []) {
  async function make(pot: string): Promise<string> {
    const keyed = await mesh.submit(Kiln, "fire", pot, { key: pot });
    const keyless = await mesh.submit(Kiln, "fire", `lid of ${pot}`);
    if (!state.isMended) throw bug();
    seen.push(await keyed.result(), await keyless.result());
    return pot;
  }
  return mesh.host(Studio, { make, take: async (pot) => void (await make(pot)) });
}

test("dead work gets the results of children that have ended after it, also after a prune", async () => {
  const mesh = await meshes.join();
  const [state, seen] = [{ isMended: false }, [] as string[]];
  await openStudio(mesh, state, seen);
  await mesh.submit(Studio, "make", "jug");
  await mesh.publish(Orders, "urn");
  await expect.poll(() => letters(mesh), SOON).toHaveLength(2);
  const fired = await fire(mesh, 4);
  await pruneResults(mesh);

  state.isMended = true;
  for (const { id } of await letters(mesh)) await (await mesh.tasks.deadLetters.retry(id)).result();
  expect(seen).toEqual(expect.arrayContaining(fired.map((pot) => `fired ${pot}`)));
  expect(fired).toHaveLength(4);
});

/** Lists the markers and the copies in the shared queue. */
async function copies(): Promise<string[]> {
  const { streams } = await jetstreamManager(await meshes.nats());
  const subjects_filter = `${meshes.name}.task.barrier.*`;
  const { state } = await streams.info(`${meshes.name}-tasks`, { subjects_filter });
  return Object.keys(state.subjects ?? {}).filter((one) => /wanted|copy/.test(one));
}

test("work without a host keeps the results of its children until it has ended", async () => {
  const [mesh, first] = [await meshes.join(), await meshes.join()];
  await openStudio(first, { isMended: false });
  const { id } = await mesh.submit(Studio, "make", "jug");
  await expect.poll(() => letters(mesh), SOON).toHaveLength(1);
  await first.close();
  const fired = await fire(mesh, 2);
  await pruneResults(mesh);
  await sleep(scaled(1_100)); // the markers are old now, and only the dead letter keeps them
  await pruneResults(mesh);
  expect(await mesh.tasks.list({})).toEqual([]); // a search takes no copy for a task

  const seen: string[] = [];
  await openStudio(mesh, { isMended: true }, seen);
  const retried = await mesh.tasks.deadLetters.retry(id, { dropFailures: true });
  expect(await retried.result()).toBe("jug");
  expect(seen).toEqual(["fired jug", "fired lid of jug"]);
  expect(fired).toHaveLength(2);
  await expect.poll(() => pruneResults(mesh).then(copies), SOON).toEqual([]);
});

test("a prune frees room also if the store is too full for a copy", async () => {
  const login = { user: "a", password: "p" };
  const account = { users: [login], jetstream: { max_mem: 1e9, max_file: 1e6 } };
  await using broker = await startBroker({ config: { accounts: { A: account } } });
  await using mesh = await connect({ servers: broker.url, ...login, http: false, log: silent });
  await openStudio(mesh, { isMended: false });
  await mesh.submit(Studio, "make", "jug");
  await expect.poll(() => letters(mesh), SOON).toHaveLength(1);
  await fire(mesh, 2);
  const { connection } = sessionOf(mesh).requireOpen().link;
  await (await jetstreamManager(connection)).streams.add({ name: "filler" });
  const isFull = async (bytes: number) =>
    "error" in (await connection.request("filler", new Uint8Array(bytes))).json<object>();
  for (const bytes of [50_000, 1_000, 10]) while (!(await isFull(bytes)));
  await pruneResults(mesh);
});

/** Waits until no child is queued, and deletes all results as their age does, with no prune. */
async function expireResults(mesh: Mesh): Promise<void> {
  const { js, store } = sessionOf(mesh).tasks.services("kiln");
  await expect.poll(() => js.subjects(store.tasks, "*.task.kiln.fire.>"), SOON).toEqual([]);
  await js.purge(store.results, ">");
}

test.each(["after its last task", "just after a result"])(
  "work gets the results of children whose host is lost %s",
  async (when) => {
    const [mesh, first] = [await meshes.join(), await meshes.join()];
    await openStudio(first, { isMended: false });
    const { id } = await mesh.submit(Studio, "make", "jug");
    await expect.poll(() => letters(mesh), SOON).toHaveLength(1);
    await first.close();
    await using proxy = await startProxy({ target: meshes.broker.url });
    const [nats, kiln] = [await meshes.nats(), await meshes.join({ servers: proxy.url })];
    const fired: string[] = [];
    const isWatched = Promise.withResolvers<void>();
    const handlers = {
      fire: (pot: string) => isWatched.promise.then(() => (fired.push(pot), `fired ${pot}`)),
    };
    await kiln.host(Kiln, handlers);
    const results = nats.subscribe(`${meshes.name}.done.*`, { max: 1 });
    await nats.flush();
    proxy.delay(40); // a copy now takes longer than this test needs to see an acknowledgment
    isWatched.resolve();
    if (when === "just after a result") {
      for await (const _ of results) proxy.hold();
      await mesh.host(Kiln, handlers);
    }
    await expireResults(mesh);
    proxy.hold();

    const [seen, count] = [[] as string[], fired.length];
    await openStudio(mesh, { isMended: true }, seen);
    await (await mesh.tasks.deadLetters.retry(id)).result();
    expect(seen).toEqual(["fired jug", "fired lid of jug"]);
    expect(fired).toHaveLength(count);
    await proxy.heal();
    await kiln.close();
  },
);

test("children whose copies are lost run again only if an operator asks", async () => {
  const [mesh, first] = [await meshes.join(), await meshes.join()];
  await openStudio(first, { isMended: false });
  const { id } = await mesh.submit(Studio, "make", "jug");
  await expect.poll(() => letters(mesh), SOON).toHaveLength(1);
  await first.close();
  const fired = await fire(mesh, 2);
  await expireResults(mesh);
  const { streams } = await jetstreamManager(await meshes.nats());
  await streams.purge(`${meshes.name}-tasks`, { filter: `${meshes.name}.task.barrier.*` });

  await openStudio(mesh, { isMended: true });
  const { deadLetters } = mesh.tasks;
  await expect((await deadLetters.retry(id)).result()).rejects.toMatchObject({ code: "NO_VALUE" });
  expect(fired).toHaveLength(2);
  expect(await (await deadLetters.retry(id, { dropFailures: true })).result()).toBe("jug");
  expect(fired).toHaveLength(4);
});

test("each of many lost children rejects with its own error", async () => {
  const mesh = await meshes.join();
  let isMended = false;
  async function make(pot: string): Promise<string> {
    const keys = ["a", "b", "c", "d", "e", "f"];
    const all = await Promise.all(keys.map((key) => mesh.submit(Kiln, "fire", pot, { key })));
    if (!isMended) throw bug();
    for (const child of all) await expect(child.result()).rejects.toThrow(`Task ${child.id} of`);
    return pot;
  }
  await mesh.host(Studio, { make, take() {} });
  const { id } = await mesh.submit(Studio, "make", "jug");
  await expect.poll(() => letters(mesh), SOON).toHaveLength(1);
  const { js, store } = sessionOf(mesh).tasks.services("kiln");
  await js.purge(store.tasks, "*.task.kiln.fire.>");

  isMended = true;
  expect(await (await mesh.tasks.deadLetters.retry(id)).result()).toBe("jug");
});

/** A graph whose node submits two children, asks a person, and then awaits them. */
function glazing(mesh: Mesh, show = (pot: string) => pot) {
  return new StateGraph({ fired: z.array(z.string()).optional() }, { name: "glaze" })
    .addNode("ask", async (_, context) => {
      const keyed = await mesh.submit(Kiln, "fire", "tile", { key: "tile" });
      const keyless = await mesh.submit(Kiln, "fire", "vase");
      context.interrupt("Which color?");
      return { fired: [await keyed.result(), await keyless.result()].map(show) };
    })
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
}

const answer = (mesh: Mesh) =>
  remoteGraph(mesh, glazing(mesh)).invoke(new Command({ resume: "blue" }), { thread: "t" });

/** Begins a run, and stops its only host while the children are queued. */
async function leaveRun(mesh: Mesh, host: Mesh): Promise<void> {
  await hostGraph(host, glazing(host));
  await remoteGraph(mesh, glazing(mesh)).invoke({}, { thread: "t" });
  await host.close();
}

test("a run without a host gets results that have expired while no host of them has run", async () => {
  const tasks = { results: "2s" } as const;
  const [mesh, kiln] = [await meshes.join({ tasks }), await meshes.join({ tasks })];
  await leaveRun(mesh, await meshes.join({ tasks }));
  const large = "x".repeat(1_500_000);
  const { promise: fired, resolve } = Promise.withResolvers<void>();
  let count = 0;
  await kiln.host(Kiln, { fire: (pot) => (++count === 2 && resolve(), pot + large) });
  await fired;
  await kiln.close();
  await expect.poll(() => mesh.tasks.list({}), SOON).toEqual([]);
  await pruneResults(mesh);

  await hostGraph(
    mesh,
    glazing(mesh, (pot) => `${pot.length}`),
  );
  expect(await answer(mesh)).toMatchObject({ output: { fired: ["1500004", "1500004"] } });
  await expect.poll(() => pruneResults(mesh).then(copies), SOON).toEqual([]);
});

test("such a run learns that its child was canceled", async () => {
  const mesh = await meshes.join();
  await leaveRun(mesh, await meshes.join());
  for (const { id } of await mesh.tasks.list({})) await mesh.tasks.get(id).cancel();
  await (await jetstreamManager(await meshes.nats())).streams.purge(`${meshes.name}-results`);

  await hostGraph(mesh, glazing(mesh));
  await expect(answer(mesh)).rejects.toThrow("Canceled by");
});

test("the host of a child copies its results under its own role", async () => {
  const roles = [
    role("potter", { hosts: [Studio], submits: [Kiln] }),
    role("stoker", { hosts: [Kiln] }),
  ];
  await using site = await startSecured(roles, { log: silent, protection: "confidential" });
  const [state, seen] = [{ isMended: false }, [] as string[]];
  const [first, stoker] = [await site.join("a", "potter"), await site.join("b", "stoker")];
  await openStudio(first, state);
  const { id } = await site.admin.submit(Studio, "make", "jug");
  await expect.poll(() => letters(site.admin), SOON).toHaveLength(1);
  await first.close();
  await fire(stoker, 2);
  await expireResults(site.admin);

  await openStudio(await site.join("c", "potter"), { isMended: true }, seen);
  await (await site.admin.tasks.deadLetters.retry(id)).result();
  expect(seen).toEqual(["fired jug", "fired lid of jug"]);
});

test("a handler that waits on another host gets results that have expired meanwhile", async () => {
  const tasks = { results: "2s" } as const;
  const [mesh, first] = [await meshes.join({ tasks }), await meshes.join({ tasks })];
  const approval = Promise.withResolvers<void>();
  let waiting = 0;
  const open = (on: Mesh, approved: Promise<void>) => {
    async function make(pot: string): Promise<string> {
      const keyed = await on.submit(Kiln, "fire", pot, { key: pot });
      const keyless = await on.submit(Kiln, "fire", `lid of ${pot}`);
      waiting++;
      await approved;
      return `${await keyed.result()}, ${await keyless.result()}`;
    }
    return on.host(Studio, { make, take() {} }, { drainTimeout: 1 });
  };
  await open(first, new Promise(() => {}));
  const parent = await mesh.submit(Studio, "make", "bowl");
  await expect.poll(() => waiting, SOON).toBe(1);
  await first.close();
  await open(mesh, approval.promise);
  await expect.poll(() => waiting, SOON).toBe(2);
  const fired: string[] = [];
  await mesh.host(Kiln, { fire: (pot) => (fired.push(pot), `fired ${pot}`) });
  await expect.poll(() => mesh.tasks.list({ agent: "kiln" }), SOON).toEqual([]);

  approval.resolve();
  expect(await parent.result()).toBe("fired bowl, fired lid of bowl");
  expect(fired).toHaveLength(2);
});
