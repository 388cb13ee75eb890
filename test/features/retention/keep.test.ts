import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, role, sleep, topic, type DurableTopic } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { startCluster } from "@plexus/testing";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { gate, inTurn, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 20_000 };
const schema = z.object({ n: z.number(), text: z.string() });
const scans = (durable: DurableTopic, name = "scans") =>
  topic(name as "scans", { schema, durable });
type Scans = ReturnType<typeof scans>;
const reader = (on: Scans) => agent("ocr", { capabilities: { read: { on } } });
const scan = (n: number) => ({ n, text: "x".repeat(1_000) });
const stored = async (mesh: Mesh) => (await mesh.topics.list()).map(({ events }) => events);

function handler() {
  const seen: number[] = [];
  return { seen, read: ({ n }: { n: number }) => void seen.push(n) };
}

/** Publishes until the topic refuses, and returns the number of events and the refusal. */
async function fill(mesh: Mesh, to: Scans) {
  for (const n of upTo(200)) {
    const refusal = await mesh.publish(to, scan(n)).catch((error: unknown) => error);
    if (refusal instanceof MeshError) return { count: n, refusal };
  }
  throw new Error("The topic has refused nothing.");
}

test("an event goes at keep only once every subscriber has handled it, also if keep was longer", async () => {
  const [old, mesh] = [await meshes.join(), await meshes.join()];
  const [Long, Brief] = [scans({ keep: "30d" }), scans({ keep: "1s" })];
  const [listener, named] = [handler(), handler()];
  await (await old.host(reader(Long), { read: listener.read })).drain();
  await old.subscribe(Long, named.read, { name: "index" });
  await old.topics.pause(Long, "index");
  for (const n of upTo(2)) await old.publish(Long, scan(n));
  await mesh.publish(Brief, scan(2));
  await mesh.publish(scans({ keep: "1s" }, "unread"), scan(0));
  await expect.poll(() => stored(mesh), PATIENT).toEqual([3, 0]);

  await mesh.host(reader(Brief), { read: listener.read });
  await expect.poll(() => listener.seen, PATIENT).toEqual([0, 1, 2]);
  await sleep(750); // three looks
  expect(await stored(mesh)).toEqual([3, 0]);
  await mesh.topics.resume(Brief, "index");
  await expect.poll(() => stored(mesh), PATIENT).toEqual([0, 0]);
  expect(named.seen).toEqual([0, 1, 2]);
});

test("an outage that outlasts keep makes no dead letter, and the events behind it stay", async () => {
  const mesh = await meshes.join();
  const Brief = scans({ keep: "1s" });
  const retry = { first: "100ms", max: "200ms" } as const;
  const seen: string[] = [];
  let isDown = true;
  const read = (who: string) => (event: { n: number }) => {
    if (isDown) throw new Error("Down.", { cause: new Response(null, { status: 503 }) });
    seen.push(`${who} ${event.n}`);
  };
  await mesh.subscribe(Brief, read("named"), { name: "index", retry });
  const Reader = agent("ocr", { capabilities: { read: { on: Brief, durable: { retry } } } });
  await mesh.host(Reader, { read: read("listener") });
  for (const n of upTo(2)) await mesh.publish(Brief, scan(n));
  await sleep(2_000);
  isDown = false;
  await expect
    .poll(() => seen.toSorted(), PATIENT)
    .toEqual(["listener 0", "listener 1", "named 0", "named 1"]);
  expect(await mesh.tasks.deadLetters.list()).toEqual([]);
});

test("a process also deletes the handled events of topics that it does not use", async () => {
  const publisher = await meshes.join();
  await publisher.publish(scans({ keep: "1s" }), scan(0));
  await publisher.close();
  await sleep(1_100);
  const { setTimeout: real } = globalThis;
  const hasty = (act: () => void, ms = 0) => real(act, ms >= 300_000 && ms <= 600_000 ? 200 : ms);
  const spy = vi.spyOn(globalThis, "setTimeout").mockImplementation(hasty);
  onTestFinished(() => spy.mockRestore());
  const mesh = await meshes.join();
  await expect.poll(() => stored(mesh), PATIENT).toEqual([0]);
});

test("deleteUnhandledAfter deletes what nobody has handled, until a contract lifts it", async () => {
  const [mesh, later] = [await meshes.join(), await meshes.join()];
  const Personal = scans({ deleteUnhandledAfter: "1s" });
  await (await mesh.host(reader(Personal), { read() {} })).drain();
  await mesh.publish(Personal, scan(0));
  await (await meshes.join()).publish(scans({ maxBytes: 1e6 }), scan(1));
  await expect.poll(() => mesh.topics.lag(Personal), PATIENT).toMatchObject([{ expired: 2 }]);
  expect(await mesh.topics.list()).toMatchObject([{ deleteUnhandledAfterMs: 1_000 }]);
  await later.publish(scans({ deleteUnhandledAfter: Infinity }), scan(2));
  expect(await mesh.topics.list()).toMatchObject([
    { deleteUnhandledAfterMs: undefined, dedupeMs: 120_000 },
  ]);
  expect(() => scans({ keep: "2d", deleteUnhandledAfter: "1d" })).toThrow("cannot be longer");
});

test("a full topic refuses a publisher and lets an emit wait, until its events are handled", async () => {
  const mesh = await meshes.join();
  const [Small, Uploads] = [scans({ maxBytes: 20_000 }), scans({}, "uploads")];
  const { seen, read } = handler();
  await (await mesh.host(reader(Small), { read })).drain();
  const { count, refusal } = await fill(mesh, Small);
  expect(refusal.code).toBe("LIMIT_EXCEEDED");
  expect(refusal.message).toMatch(/Topic scans is full.*kept for ocr\.read/);

  const durable = { attempts: 1, retry: { first: "100ms", max: "200ms" } } as const;
  await mesh.host(agent("intake", { capabilities: { pass: { on: Uploads, durable } } }), {
    pass: (event, context) => context.emit(Small, event),
  });
  await mesh.publish(Uploads, scan(count));
  await sleep(1_000);
  expect(await stored(mesh)).toEqual([count, 1]);
  await mesh.host(reader(Small), { read });
  await expect.poll(() => seen, PATIENT).toEqual(upTo(count + 1));
  expect(await mesh.tasks.deadLetters.list()).toEqual([]);
});

test("a subscription gives up an event of a full topic, and goes on", async () => {
  const mesh = await meshes.join();
  const [Small, full] = [scans({ maxBytes: 20_000 }), gate()];
  const { seen, read } = handler();
  const refuseFirst = async (event: { n: number }) => {
    await full.opened;
    if (event.n === 0) throw new MeshError("INVALID_INPUT", "Unreadable. ".repeat(200));
    read(event);
  };
  await mesh.subscribe(Small, refuseFirst, { name: "index", maxDeliveries: 1 });
  const { count } = await fill(mesh, Small);
  const { streams } = await jetstreamManager(await meshes.nats());
  const { config, state } = await streams.info(`${meshes.name}-evt-scans`);
  await streams.update(config.name, { max_bytes: state.bytes + 1 });
  full.open();
  await expect.poll(() => seen, PATIENT).toEqual(upTo(count).slice(1));
  expect(await mesh.tasks.deadLetters.list()).toHaveLength(1);
});

test("the size limit of a connection deletes no event before keep", async () => {
  const mesh = await meshes.join({ streams: { maxBytes: 100_000 } });
  const { count, refusal } = await fill(mesh, scans({}));
  expect(refusal.code).toBe("LIMIT_EXCEEDED");
  expect(await stored(mesh)).toEqual([count]);
});

/** Publishes 150 events to a topic that holds about 40, and reads what it has kept. */
async function keptOfBurst(mesh: Mesh): Promise<number[]> {
  const Small = scans({ maxBytes: 50_000 });
  await Promise.all(upTo(150).map((n) => mesh.publish(Small, scan(n))));
  const { seen, read } = handler();
  const replay = await mesh.subscribe(Small, read, { from: "all" });
  await replay.caughtUp;
  expect(seen.length).toBeGreaterThan(20);
  expect(await mesh.topics.list()).toMatchObject([{ lastSequence: 150 }]);
  return seen;
}

test("handled events make room for a burst, which keeps its order", async () => {
  const kept = await keptOfBurst(await meshes.join());
  expect(kept).toEqual(upTo(150).slice(-kept.length));
});

test("they do so in a cluster too", async () => {
  await using cluster = await startCluster();
  await using mesh = await connect({ servers: cluster.urls, http: false, log: silent });
  const kept = await keptOfBurst(mesh);
  expect(kept).toEqual(upTo(150).slice(-kept.length));
}, 60_000);

test("in a secured mesh, the process that provisions deletes handled events for the roles", async () => {
  const Brief = topic("brief", { schema, durable: { keep: "1s" }, protection: "confidential" });
  const Small = scans({ maxBytes: 20_000 });
  const Reader = agent("ocr", { capabilities: { read: { on: Brief } } });
  const office = role("office", { hosts: [Reader], publishes: [Brief, Small] });
  await using secured = await startSecured([office], { log: silent });
  const mesh = await secured.join("office", "office");
  const { seen, read } = handler();
  await (await mesh.host(Reader, { read })).drain();
  await mesh.publish(Brief, scan(0));
  await inTurn(upTo(30), (n) => mesh.publish(Small, scan(n)));
  await sleep(1_500);
  await mesh.host(Reader, { read });
  await expect.poll(async () => (await stored(secured.admin))[0], PATIENT).toBe(0);
  expect(seen).toEqual([0]);
}, 60_000);
