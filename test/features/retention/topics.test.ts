import { AckPolicy, jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, role, sleep, topic } from "@plexus/core";
import {
  connect,
  storageReader,
  type Mesh,
  type PruneReport,
  type PrunedPlace,
} from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { TaskRecords } from "../../../packages/gateway/src/facade/task-records.ts";
import { sessionOf } from "../../../packages/mesh/src/session-of.ts";
import { plexus } from "../../support/cli.ts";
import { inTurn, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const schema = z.object({ shop: z.string(), n: z.number() });
const Sales = topic("sales.{shop}", { schema, durable: { partitions: 2 } });
const Books = agent("books", { capabilities: { add: { on: Sales } } });
const PATIENT = { timeout: 30_000 };

/** Publishes events whose numbers are their sequences. The odd ones are of shop 1. */
const sell = (mesh: Mesh, ...numbers: number[]) =>
  inTurn(numbers, (n) => mesh.publish(Sales, { shop: `s${n % 2}`, n }));
const lag = (mesh: Mesh) => expect.poll(async () => (await mesh.topics.lag(Sales))[0], PATIENT);
const DONE = { pending: 0, ackPending: 0, expired: 0 };

/** Prunes all that may go, and returns the topic's first sequence and the reason for it. */
async function pruned(mesh: Mesh) {
  const { places } = await mesh.prune({ topics: "0s" });
  return [(await mesh.topics.list())[0]!.firstSequence, places[0]!.problem];
}
const prunes = (mesh: Mesh) => expect.poll(() => pruned(mesh), PATIENT);
const keptFor = (name: string) => expect.stringContaining(`kept for ${name}.`);

/** A handler that refuses one event until it is mended. */
function refusing(refused?: number) {
  const state = { refused, seen: [] as number[] };
  const add = ({ n }: { n: number }) => {
    if (n === state.refused) throw new MeshError("INVALID_INPUT", "No such account.");
    state.seen.push(n);
  };
  return Object.assign(state, { add });
}

test("only an age for topics deletes events, and only of the mesh's own topics", async () => {
  const mesh = await meshes.join();
  const { streams } = await jetstreamManager(await meshes.nats());
  await streams.add({ name: "TILLS", subjects: ["tills"] });
  await mesh.publish(topic("tills", { schema: z.number(), subject: "tills", stream: "TILLS" }), 1);
  await mesh.topics.last(TaskRecords);
  await sell(mesh, 1, 2, 3);
  await mesh.prune({ results: "1s", threads: "0s" });
  await mesh.prune({ topics: "1h" });
  await mesh.prune({ topics: { "*": "0s", [Sales.name]: "forever" } });
  await expect(mesh.prune({ topics: { "*": "0s", sales: "1d" } })).rejects.toThrow("no such topic");
  for (const dryRun of [true, false]) {
    const { places } = await mesh.prune({ topics: "0s" }, { dryRun });
    expect(places).toMatchObject([{ kind: "topics", name: Sales.name, deleted: 3 }]);
  }
  const { places } = await mesh.prune({ topics: { tills: "0s" } });
  expect(places[0]!.problem).toContain("does not own");
  const listed = await plexus([
    "topic",
    "ls",
    "--server",
    meshes.broker.url,
    "--mesh",
    meshes.name,
  ]);
  expect(listed.stdout).toMatch(/^tills .* forever /m);
});

test("a paused subscription and another program's consumer keep their events", async () => {
  const mesh = await meshes.join();
  const { add, seen } = refusing();
  await mesh.subscribe(Sales, add, { name: "tax" });
  await sell(mesh, 1, 2);
  await lag(mesh).toMatchObject(DONE);
  await mesh.topics.pause(Sales, "tax");
  await sell(mesh, 3, 4);
  expect(await pruned(mesh)).toEqual([3, keptFor("tax")]);
  await mesh.topics.resume(Sales, "tax");
  await lag(mesh).toMatchObject(DONE);
  expect(new Set(seen)).toEqual(new Set([1, 2, 3, 4]));
  const { consumers, streams } = await jetstreamManager(await meshes.nats());
  const stream = await streams.find(`${meshes.name}.skip.>`);
  await consumers.add(stream, { durable_name: "lake", ack_policy: AckPolicy.Explicit });
  expect(await pruned(mesh)).toEqual([3, keptFor("consumer lake")]);
});

test("an isolated listener without a host keeps its events from a process that does not know it", async () => {
  const [mesh, operator] = [await meshes.join({ isolated: true }), await meshes.join()];
  const { add, seen } = refusing();
  const host = await mesh.host(Books, { add });
  await sell(mesh, 1, 2);
  await lag(mesh).toMatchObject(DONE);
  await prunes(operator).toEqual([3, undefined]);
  await host.drain();
  await sell(mesh, 3, 4);
  expect(await pruned(operator)).toEqual([3, keptFor("books.add")]);
  await mesh.host(Books, { add });
  await lag(mesh).toMatchObject(DONE);
  expect(seen.toSorted((a, b) => a - b)).toEqual([1, 2, 3, 4]);
});

test("a key that waits for a dead letter keeps its events", async () => {
  const mesh = await meshes.join();
  const on = { topic: Sales, afterDeadLetter: "wait" } as const;
  const books = refusing(3);
  await mesh.host(agent("books", { capabilities: { add: { on } } }), { add: books.add });
  await sell(mesh, 1, 2, 3, 4, 5, 6);
  await lag(mesh).toMatchObject({ givenUp: 1, pending: 1 });
  await prunes(mesh).toEqual([3, keptFor("books.add")]);
  books.refused = undefined;
  await mesh.tasks.deadLetters.retry((await mesh.tasks.deadLetters.list())[0]!.id);
  await expect.poll(() => books.seen.filter((n) => n % 2), PATIENT).toEqual([1, 3, 5]);
});

test("a dead letter holds nothing back, and is retried from its own copy", async () => {
  const mesh = await meshes.join();
  const books = refusing(1);
  await mesh.host(Books, { add: books.add });
  await mesh.subscribe(Sales, books.add, { name: "tax", maxDeliveries: 1 });
  await sell(mesh, 1);
  await expect.poll(() => mesh.tasks.deadLetters.list(), PATIENT).toHaveLength(2);
  await prunes(mesh).toEqual([3, undefined]); // the subscription has added a note
  books.refused = undefined;
  for (const { id } of await mesh.tasks.deadLetters.list()) await mesh.tasks.deadLetters.retry(id);
  await expect.poll(() => books.seen, PATIENT).toEqual([1, 1]);
});

test("a paused listener keeps its groups, and the subscription that it has replaced keeps nothing", async () => {
  const mesh = await meshes.join();
  await (await mesh.subscribe(Sales, () => {}, { name: "tax" })).unsubscribe();
  const on = { topic: Sales, gather: true, replaces: "tax" } as const;
  const seen: unknown[] = [];
  await mesh.host(agent("books", { capabilities: { add: { on } } }), {
    add: (sales) => void seen.push(...sales),
  });
  await sell(mesh, 1);
  await prunes(mesh).toEqual([2, undefined]);
  await mesh.topics.pause(Sales, "books.add");
  await sell(mesh, 2, 3, 4, 5);
  expect(await pruned(mesh)).toEqual([2, keptFor("books.add")]);
  await mesh.topics.resume(Sales, "books.add");
  await prunes(mesh).toEqual([6, undefined]);
  expect(seen).toHaveLength(5);
});

test("in a secured mesh an admin prunes, and a subscription's dead letter keeps its signed event", async () => {
  const shop = role("shop", { hosts: [Books], publishes: [Sales], subscribes: [Sales] });
  const viewer = role("viewer", { operates: ["inspect"] });
  await using secured = await startSecured([shop, viewer], { log: silent });
  const { admin } = secured;
  const mesh = await secured.join("shop", "shop");
  const host = await mesh.host(Books, { add: () => {} });
  await mesh.subscribe(Sales, refusing(2).add, { name: "tax", maxDeliveries: 1 });
  await sell(mesh, 1, 2);
  await expect(pruned(mesh)).rejects.toThrow("only an admin may");
  await prunes(admin).toEqual([2, keptFor("a dead letter of tax")]);
  await admin.tasks.deadLetters.discard((await admin.tasks.deadLetters.list())[0]!.id);
  await prunes(admin).toEqual([4, undefined]);
  await host.drain();
  await sell(mesh, 4);
  await prunes(admin).toEqual([4, keptFor("books.add")]);
  const { detail } = await storageReader(await secured.join("viewer", "viewer"))();
  expect(detail).toContain("Largest streams");
});

test("a secured mesh keeps the event of a dead letter that a full topic has not noted", async () => {
  const shop = role("shop", { publishes: [Sales], subscribes: [Sales] });
  await using secured = await startSecured([shop], { log: silent });
  const { admin } = secured;
  const mesh = await secured.join("shop", "shop");
  const { deadLetters } = admin.tasks;
  const { js, store } = sessionOf(admin).topics.services;
  const subscribe = (n: number) =>
    mesh.subscribe(Sales, refusing(n).add, { name: "tax", maxDeliveries: 1 });
  const first = await subscribe(2);
  await sell(mesh, 1, 2);
  await lag(admin).toMatchObject({ ...DONE, givenUp: 1 });
  await first.unsubscribe();
  const [unnoted] = await deadLetters.list();
  await js.purge(store.stream(Sales.name), store.skipped(Sales.name, "tax"));
  await subscribe(4);
  await sell(mesh, 4);
  await lag(admin).toMatchObject({ ...DONE, givenUp: 1 });
  const later = (await deadLetters.list()).find(({ id }) => id !== unnoted!.id);
  await deadLetters.discard(later!.id);
  expect(await pruned(admin)).toEqual([2, keptFor("a dead letter of tax")]);
});

test.for([
  ["events", 50_000, 10, /^prune --topics 'scans=\w+'$/],
  ["results", 10, 50_000, /^prune --results \w+ --once$/],
  ["events and results", 8_000, 42_000, /^prune --topics 'scans=\w+' --results \w+ --once$/],
] as const)(
  "after a burst of %s has filled the broker, the prune that doctor suggests frees room at once",
  async ([, eventBytes, resultBytes, expected]) => {
    const room = 3e6;
    await using broker = await startBroker({ config: { jetstream: { max_file_store: room } } });
    await using mesh = await connect({ servers: broker.url, http: false, log: silent });
    const Scan = z.object({ n: z.number(), image: z.string() });
    const Scans = topic("scans", { schema: Scan, durable: { dedupe: "4d" } });
    const read = { on: Scans, output: z.string(), durable: { retry: { attempts: 1 } } };
    const handled = new Set<number>();
    await mesh.host(agent("ocr", { capabilities: { read } }), {
      read({ n }) {
        if (n === 0) throw new Error("Smudged.");
        handled.add(n);
        return "x".repeat(resultBytes);
      },
    });
    let sent = 0;
    const scan = () =>
      mesh.publish(Scans, { n: sent, image: "x".repeat(eventBytes) }).then(() => sent++);
    const stored = async () =>
      ((await (await fetch(`${broker.monitorUrl}/jsz`)).json()) as { storage: number }).storage;
    while ((await stored()) < 0.8 * room) {
      await scan();
      await expect.poll(() => handled.size, { ...PATIENT, interval: 2 }).toBe(sent - 1);
    }
    await sleep(1_000); // the shortest age of a prune
    const overflow = () => scan().then(() => sleep(10));
    await expect(inTurn(upTo(500), overflow)).rejects.toThrow("plexus doctor");
    await expect.poll(storageReader(mesh), PATIENT).toMatchObject({ state: "full" }); // no limit is known

    const where = ["--server", broker.url];
    const { stdout } = await plexus(["doctor", "--monitor", broker.monitorUrl, ...where]);
    const [, command] = /^warning +store .*\n.*within its dedupe.*: plexus (.*)/m.exec(stdout)!;
    expect(command).toMatch(expected);
    await plexus([...command!.replaceAll("'", "").split(" "), "--yes", ...where]);
    expect(await stored()).toBeLessThan(0.75 * room);
    await expect.poll(() => scan().then(() => true), PATIENT).toBe(true);
    await expect.poll(() => handled.size, PATIENT).toBe(sent - 1);
    expect(await mesh.tasks.deadLetters.list()).toHaveLength(1);
  },
);

test("a topic that handled events keep near its maxBytes is no filling store", async () => {
  const mesh = await meshes.join();
  const Frames = topic("frames", { schema: z.string(), durable: { maxBytes: 400_000 } });
  const publish = (count: number) =>
    inTurn(upTo(count), () => mesh.publish(Frames, "x".repeat(20_000)));
  await publish(16);
  const where = ["--server", meshes.broker.url, "--mesh", meshes.name];
  expect((await plexus(["doctor", ...where])).stdout).not.toMatch(/^(warning|problem) .*frames/m);

  const viewer = agent("viewer", { capabilities: { see: { on: { topic: Frames, from: "new" } } } });
  await (await mesh.host(viewer, { see() {} })).drain();
  await expect(publish(20)).rejects.toMatchObject({ code: "LIMIT_EXCEEDED" });
  expect(await storageReader(mesh)()).toMatchObject({ state: "full" });
});

test("a prune with once deletes old results, and later ones stay as long as before", async () => {
  const mesh = await meshes.join();
  const echo = { input: z.number(), output: z.number(), durable: true } as const;
  const Echo = agent("echo", { capabilities: { echo } });
  await mesh.host(Echo, { echo: (n) => n });
  const finish = async (n: number) => {
    const task = await mesh.submit(Echo, "echo", n);
    await task.result();
    await sleep(1_100);
  };
  const completed = async () => (await mesh.tasks.search()).counts.completed ?? 0;
  await finish(1);
  await mesh.prune({ results: "1s" }, { once: true });
  expect(await completed()).toBe(0);
  await finish(2);
  await sleep(400); // the broker applies an age up to 250 ms late
  expect(await completed()).toBe(1);
});

test("the suggested prune spares the gateway's records of tasks", async () => {
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, http: false, log: silent });
  const text = "x".repeat(50_000);
  const task = { owner: "ann", id: "a", agent: "ocr", capability: "read", createdAt: 0 };
  await mesh.publish(TaskRecords, { ...task, meta: { text } });
  await mesh.publish(topic("scans", { schema: z.string(), durable: true }), text);
  const { command } = await storageReader(mesh, 100_000)();
  expect(command).toMatch(/^plexus prune --topics 'scans=\w+'$/);
});

test("the suggested prune keeps dead letters and waiting events, and frees what it says", async () => {
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, http: false, log: silent });
  const Pages = topic("pages", { schema: z.string(), durable: { dedupe: "1s" } });
  const read = { on: Pages, durable: { retry: { attempts: 1 } } };
  const host = await mesh.host(agent("ocr", { capabilities: { read } }), {
    read(page) {
      if (page.startsWith("!")) throw new Error("Smudged.");
    },
  });
  const publish = (count: number, letter: string) =>
    inTurn(upTo(count), () => mesh.publish(Pages, letter.repeat(100_000)));
  await publish(10, "!");
  await publish(10, "x");
  const counts = async () => (await mesh.tasks.search()).counts;
  await expect.poll(counts, PATIENT).toMatchObject({ dead: 10, completed: 10 });
  await host.drain();
  await sleep(1_000);
  await publish(10, "y");
  await sleep(1_000);

  const { advice, command } = await storageReader(mesh, 4_200_000)();
  expect(command).toMatch(/^plexus prune --topics 'pages=\w+'$/);
  expect(advice).toMatch(/retry or discard them/);
  expect(advice).toMatch(/from 21 on are kept for ocr.read/);
  const words = command!.replaceAll("'", "").split(" ").slice(1);
  const { stdout } = await plexus([...words, "--yes", "--json", "--server", broker.url]);
  const [{ deleted, bytes }] = (JSON.parse(stdout) as PruneReport).places as [PrunedPlace];
  expect(deleted).toBe(20);
  expect(Number(/frees about (\d+) KiB/.exec(advice!)![1]) / (bytes / 1_024)).toBeCloseTo(1, 1);
  expect(await mesh.tasks.deadLetters.list()).toHaveLength(10);
});
