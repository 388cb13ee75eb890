import { randomUUID } from "node:crypto";
import { MODEL_BUCKETS, MeshError, agent, entity, journal, state, topic } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { TaskReads } from "../../durable/listeners/task-reads.ts";
import { connect, type Mesh } from "../../mesh.ts";
import { sessionOf } from "../../session-of.ts";
import { permissionTable, type Activity } from "../permissions/permissions.ts";
import { probeBroker } from "../diagnosis/broker-probe.ts";
import { gate, silent } from "../../../../../test/support/mesh.ts";

const number = z.number();
const Desk = agent("desk", {
  capabilities: {
    quote: { input: number, output: number },
    settle: { input: number, output: number, durable: true },
    count: { input: number, output: number, stream: number },
  },
});
const desk = {
  quote: (n: number) => n + 1,
  settle: (n: number) => n * 2,
  async *count(n: number) {
    for (let i = 0; i < n; i++) yield i;
    return n;
  },
};
const Teller = agent("teller", { capabilities: { quote: { input: number, output: number } } });
const MessageCounter = entity("tally", {
  partitions: 2,
  state: number,
  initial: 0,
  events: { added: number },
  fold: { added: (sum, n) => sum + n },
  commands: { add: { input: number, output: number } },
});
const tally = {
  add(n: number, context: { state: number; emit(event: "added", n: number): void }) {
    context.emit("added", n);
    return context.state;
  },
};
const Ticks = topic("ticks", { schema: number });
const Fills = topic("fills", { schema: number, durable: true });
const Ledger = journal("ledger", { events: { booked: number } });
const Flags = state("flags", { schema: z.boolean() });

/** What a user with the permissions for one activity does with them; `admin` may do everything. */
const USES: Record<Exclude<Activity, "join">, (mesh: Mesh, admin: Mesh) => Promise<unknown>> = {
  "make streams": async () => undefined,
  async "call agents"(mesh) {
    expect(await mesh.get(Desk).quote(1)).toBe(2);
    let chunks = 0;
    for await (const _ of mesh.get(Desk).count.stream(200)) chunks++;
    expect(chunks).toBe(200);
  },
  async "host agents"(mesh, admin) {
    await mesh.host(Teller, { quote: (n) => n });
    await admin.agents.waitFor(Teller);
    expect(await admin.get(Teller).quote(1)).toBe(1);
  },
  async "submit tasks"(mesh) {
    expect(await (await mesh.submit(Desk, "settle", 2)).result()).toBe(4);
    const later = await mesh.submit(Desk, "settle", 2, { delay: "1h", tenant: "ada" });
    await later.cancel();
    await expect(later.result()).rejects.toMatchObject({ code: "CANCELED" });
  },
  async "work on tasks"(mesh, admin) {
    await Promise.all(admin.agents(Desk).map(({ instance }) => admin.agents.drain(instance)));
    await mesh.host(Desk, desk);
    await admin.agents.waitFor(Desk);
    expect(await (await admin.submit(Desk, "settle", 3)).result()).toBe(6);
  },
  async "use large values in tasks"(mesh, admin) {
    const Scans = agent("scans", {
      capabilities: { copy: { input: z.string(), output: z.string(), durable: true } },
    });
    await admin.host(Scans, { copy: (text) => text });
    await (await admin.submit(Scans, "copy", "x".repeat(1_100_000))).result(); // makes the bucket
    const task = await mesh.submit(Scans, "copy", "y".repeat(1_100_000));
    expect(await task.result()).toHaveLength(1_100_000);
    expect(await mesh.tasks.largeValues.delete(task.id)).not.toEqual([]);
  },
  "publish events": (mesh) => mesh.publish(Ticks, 1),
  async "subscribe to events"(mesh, admin) {
    const told: number[] = [];
    await mesh.subscribe(Ticks, (n) => void told.push(n));
    await admin.publish(Ticks, 1);
    await expect.poll(() => told).toEqual([1]);
  },
  "publish durable events": (mesh) => mesh.publish(Fills, 1),
  async "follow durable events"(mesh, admin) {
    const [replayed, told]: number[][] = [[], []];
    await mesh.subscribe(Fills, (n) => void replayed!.push(n), { from: "all" });
    await mesh.subscribe(Fills, (n) => void told!.push(n), { name: "reader", from: "new" });
    await admin.publish(Fills, 7);
    await expect.poll(() => [replayed!.at(-1), told!.at(-1)]).toEqual([7, 7]);
  },
  async "read last events"(mesh) {
    expect((await mesh.topics.last(Fills))?.value).toBe(0);
  },
  async "list topics and journals"(mesh) {
    expect((await mesh.topics.list()).map(({ topic: name }) => name)).toEqual(["fills"]);
    expect(await mesh.topics.lag("fills")).toEqual([]);
    expect((await mesh.journals.list()).map(({ journal: name }) => name)).toEqual(["ledger"]);
  },
  async "list tasks"(mesh) {
    expect(await mesh.tasks.list()).toMatchObject([{ agent: "desk", state: "completed" }]);
    expect(await mesh.tasks.deadLetters.list()).toEqual([]);
  },
  async "show messages"(mesh, admin) {
    const seen = new Set<string>();
    const stop = mesh.tap(({ kind }) => void seen.add(kind));
    const kinds = async () => {
      await admin.publish(Ticks, 1);
      await admin.get(Desk).quote(1);
      return [...seen];
    };
    await expect.poll(kinds).toEqual(expect.arrayContaining(["event", "request", "response"]));
    stop();
  },
  async "be seen by tools"(mesh, admin) {
    const senders = new Set<string>();
    const stop = admin.tap(({ sender }) => void senders.add(sender.split("-")[0]!));
    const seen = async () => {
      await mesh.get(Desk).quote(1);
      return [...senders];
    };
    await expect.poll(seen).toContain("clerk");
    stop();
  },
  async "take leases"(mesh, admin) {
    const held = await admin.lease("cash");
    const wanted = mesh.lease("cash", { wait: "5s" });
    await held.release();
    await (await wanted).release();
  },
  async "take locks"(mesh, admin) {
    const held = await admin.lock("books", { intent: "close them" });
    const wanted = mesh.lock("books", { intent: "read them", wait: "5s" });
    await expect.poll(async () => (await admin.locks())[0]?.waiters.length).toBe(1);
    await held.release();
    await (await wanted).release();
  },
  async "use buckets"(mesh) {
    const cache = mesh.bucket("cache");
    const told: unknown[] = [];
    await cache.watch(({ value }) => void told.push(value));
    await cache.put("k", 2);
    expect((await cache.get("k"))?.value).toBe(2);
    expect(await cache.keys()).toEqual(["k"]);
    await expect.poll(() => told.at(-1)).toBe(2);
  },
  async "use shared state"(mesh) {
    const flags = mesh.state(Flags);
    const told: unknown[] = [];
    await flags.watch(({ value }) => void told.push(value));
    await flags.set("up", false);
    expect((await flags.get("up"))?.value).toBe(false);
    await expect.poll(() => told.at(-1)).toBe(false);
  },
  async "read shared state"(mesh) {
    const flags = mesh.state(Flags);
    const told: unknown[] = [];
    await flags.watch(({ value }) => void told.push(value));
    expect((await flags.get("up"))?.value).toBe(true);
    await expect.poll(() => told).toEqual([true]);
  },
  async "use journals"(mesh) {
    const ledger = mesh.journal(Ledger);
    await ledger.append("k", { type: "booked", data: 2 });
    const read: number[] = [];
    for await (const { data } of ledger.read()) read.push(data);
    expect(read.slice(0, 2)).toEqual([1, 2]);
    const told: number[] = [];
    await ledger.follow(({ data }) => void told.push(data), { from: "all" });
    await expect.poll(() => told).toEqual(read);
  },
  async "follow journals by name"(mesh, admin) {
    await admin.journal(Ledger).append("k", { type: "booked", data: 3 });
    const told: number[] = [];
    const following = await mesh
      .journal(Ledger)
      .follow(({ data }) => void told.push(data), { name: "books", from: "all" });
    await expect.poll(() => told.at(-1)).toBe(3);
    await following.stop();
  },
  async "send durable commands"(mesh) {
    const key = randomUUID();
    expect(await (await mesh.get(MessageCounter, key).add.send(1)).result()).toBe(1);
  },
  async "host workflows and entities"(mesh, admin) {
    await Promise.all(
      admin.agents(MessageCounter).map(({ instance }) => admin.agents.drain(instance)),
    );
    await mesh.host(MessageCounter, tally);
    const key = randomUUID();
    expect(await admin.get(MessageCounter, key).add(1)).toBe(1);
    expect(await (await admin.get(MessageCounter, key).add.send(1)).result()).toBe(2);
  },
  async "halt agents"(mesh, admin) {
    await mesh.halt("desk.quote", { reason: "permitted" });
    await expect.poll(() => admin.halts()).toMatchObject([{ reason: "permitted" }]);
    await mesh.resume("desk.quote");
    await expect.poll(() => admin.halts()).toEqual([]);
  },
  async "set and fire schedules"(mesh) {
    await mesh.schedules.set("daily", { every: "1d", agent: Desk, capability: "settle", input: 1 });
    await expect.poll(() => mesh.schedules.get("daily")).toMatchObject({ state: "active" });
    await mesh.schedules.remove("daily");
  },
  async "use models"(mesh, admin) {
    for (const { name } of MODEL_BUCKETS) {
      await admin.bucket(name).put("k", 1);
      await mesh.bucket(name).put("k", 2);
      expect(await mesh.bucket(name).get("k")).toMatchObject({ value: 2 });
    }
  },
  async "edit workspaces"(mesh) {
    const books = mesh.workspace("books");
    const file = `${randomUUID()}.txt`;
    await books.write(file, "one");
    expect((await books.read(file)).text).toBe("one");
  },
};
const BESIDE: Partial<Record<Activity, Activity>> = {
  "follow journals by name": "use journals",
  "be seen by tools": "call agents",
  "use large values in tasks": "submit tasks",
  "set and fire schedules": "submit tasks",
};

/** These use entities, or have to pass over their streams. */
const AMONG_ENTITIES = new Set<Activity>([
  "list topics and journals",
  "send durable commands",
  "host workflows and entities",
  "edit workspaces",
]);

test.each(Object.keys(USES) as (keyof typeof USES)[])(
  "the permissions to %s are enough for that, twice, and found to be there",
  async (activity) => {
    const needed = new Set(["join", activity, BESIDE[activity]]);
    const rows = permissionTable().filter((row) => needed.has(row.activity));
    const permissions = {
      publish: { allow: rows.flatMap(({ publish }) => publish) },
      subscribe: { allow: rows.flatMap(({ subscribe }) => subscribe) },
    };
    const users = [
      { user: "admin", password: "a" },
      { user: "clerk", password: "c", permissions },
    ];
    await using broker = await startBroker({ config: { authorization: { users } } });
    const common = { servers: broker.url, http: false, log: silent } as const;
    const admin = await connect({ ...common, user: "admin", password: "a", name: "admin" });
    await admin.host(Desk, desk);
    if (AMONG_ENTITIES.has(activity)) {
      await admin.host(MessageCounter, tally);
      await admin.hostWorkspaces();
      await admin.workspace("warm").write("a.txt", "zero");
    }
    await (await admin.submit(Desk, "settle", 1)).result();
    await admin.publish(Fills, 0);
    await (await admin.lock("warm", { intent: "make the streams" })).release();
    await admin.journal(Ledger).append("k", { type: "booked", data: 1 });
    const warm = await admin.journal(Ledger).follow(() => 0, { name: "warm" });
    await warm.stop();
    await admin.state(Flags).set("up", true);
    await admin.bucket("cache").put("k", 1);
    if (activity === "set and fire schedules") await USES[activity](admin, admin);
    const join = () => connect({ ...common, user: "clerk", password: "c", name: "clerk" });
    const first = await join();
    try {
      await USES[activity](first, admin);
    } finally {
      await first.close();
    }
    const clerk = await join();
    try {
      await USES[activity](clerk, admin);
      const access = { servers: [broker.url], user: "clerk", password: "c", timeoutMs: 5_000 };
      const { permissions: lacking } = await probeBroker(access);
      const allowed = lacking.filter((row) => row.publish.length + row.subscribe.length === 0);
      const activities = allowed.map((row) => row.activity);
      expect(activities).toEqual(expect.arrayContaining(["join", activity]));
      expect(activities.length).toBeLessThan(lacking.length / 2);
    } finally {
      await Promise.all([clerk.close(), admin.close()]);
    }
  },
);

test("a listener takes over a retry without direct reads of results and effects", async () => {
  const needed = /^(join|work on tasks|follow durable events|read last events)$/;
  const rows = permissionTable().filter(({ activity }) => needed.test(activity));
  const readPosition = "$JS.API.DIRECT.GET.plexus-tasks";
  const permissions = { publish: { allow: [readPosition, ...rows.flatMap((row) => row.publish)] } };
  const users = [
    { user: "admin", password: "a" },
    { user: "clerk", password: "c", permissions },
  ];
  await using broker = await startBroker({ config: { authorization: { users } } });
  const common = { servers: broker.url, http: false, log: silent } as const;
  await using admin = await connect({ ...common, user: "admin", password: "a" });
  await using clerk = await connect({ ...common, user: "clerk", password: "c" });
  const Books = agent("books", { capabilities: { enter: { on: Fills } } });
  const first = await admin.host(Books, {
    async enter(_, context) {
      await context.effect(["sign"], () => "admin");
      throw new MeshError("INVALID_INPUT", "The books are closed.");
    },
  });
  await admin.publish(Fills, 1);
  await expect.poll(() => admin.tasks.deadLetters.list()).toHaveLength(1);
  await admin.topics.pause(Fills, "books.enter");
  await Promise.all([admin.publish(Fills, 2), admin.publish(Fills, 2)]);
  await expect.poll(() => admin.tasks.list()).toHaveLength(2);
  await first.drain();
  await admin.tasks.deadLetters.retry((await admin.tasks.deadLetters.list())[0]!.id);
  const seen: string[] = [];
  using swept = vi.spyOn(TaskReads.prototype, "list");
  await clerk.host(Books, {
    enter: async (n, context) =>
      void seen.push(`${n} ${await context.effect(["sign"], () => "clerk")}`),
  });
  await expect.poll(() => swept.mock.settledResults[0]?.type).toBe("fulfilled");
  await admin.topics.resume(Fills, "books.enter");
  await expect.poll(() => seen).toEqual(["2 clerk", "1 admin", "2 clerk"]);
});

test("a host without direct reads of results checks its running tasks, and is refused only once", async () => {
  const rows = permissionTable().filter(({ activity }) => /^(join|work on tasks)$/.test(activity));
  const permissions = { publish: { allow: rows.flatMap((row) => row.publish) } };
  const users = [
    { user: "admin", password: "a" },
    { user: "clerk", password: "c", permissions },
  ];
  await using broker = await startBroker({ config: { authorization: { users } } });
  const common = { servers: broker.url, http: false, log: silent } as const;
  await using admin = await connect({ ...common, user: "admin", password: "a" });
  await using clerk = await connect({ ...common, user: "clerk", password: "c" });
  await Promise.all([1, 2].map((n) => admin.submit(Desk, "settle", n)));
  const end = gate();
  using _ = { [Symbol.dispose]: () => end.open() };
  const settle = vi.fn<(n: number) => Promise<number>>((n) => end.opened.then(() => n));
  await clerk.host(Desk, { ...desk, settle }, { taskConcurrency: 2 });
  await expect.poll(() => settle).toHaveBeenCalledTimes(2);
  const tasks = sessionOf(clerk).tasks.of("desk");
  const shared = vi.spyOn(tasks.services.store, "endedAmong");
  const single = vi.spyOn(tasks.services.store, "result");
  for (const reads of [2, 4]) {
    tasks.connectionRestored();
    await expect.poll(() => single.mock.calls.length).toBeGreaterThanOrEqual(reads);
  }
  expect(shared).toHaveBeenCalledOnce();
});
