import { jetstreamManager, type StreamConfig } from "@nats-io/jetstream";
import { KINDS, MeshError, agent, entity, settledWithin, sleep } from "@plexus/core";
import { startBroker, startProxy, type BrokerOptions } from "@plexus/testing";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, inTurn, silent, upTo } from "../../../../../test/support/mesh.ts";
import { scaled } from "../../../../../test/support/time.ts";
import { resultFields } from "../../durable/tasks/message.ts";
import { TaskNotificationFeed } from "../../durable/tasks/notifications.ts";
import { connect } from "../../mesh.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import { sessions } from "../../session-of.ts";
import { Link } from "../connection/link.ts";
import { JetStream } from "../jetstream/jetstream.ts";
import { BrokerDisk } from "./broker-disk.ts";
import { GroupCommit, allowBatches } from "./group-commit.ts";
import { WritePace } from "./write-pace.ts";

const FLUSHING = { config: { jetstream: { sync_interval: "always" } } };
const limited = (max_file_store: number) => ({
  jetstream: { ...FLUSHING.config.jetstream, max_file_store },
});
const ignore = (): void => undefined;

/** From 16 writes on, batches are made however fast the disk is. Returns how many were sent. */
function batching(): () => number {
  vi.spyOn(WritePace.prototype, "takeProbe").mockReturnValue(0);
  vi.spyOn(WritePace.prototype, "pays").mockImplementation((writes) => writes >= 16);
  const sent = vi.spyOn(JetStream.prototype, "publishBatch");
  sent.mockClear();
  return () => sent.mock.calls.length;
}

async function stream(config: Partial<StreamConfig> = {}, options: BrokerOptions = FLUSHING) {
  const stack = new AsyncDisposableStack();
  const broker = stack.use(await startBroker(options));
  const errors: Error[] = [];
  const link = await Link.open(
    { servers: [broker.url], name: "test", timeoutMs: 5_000 },
    { lost: ignore, restored: ignore, error: (error) => errors.push(error) },
  );
  stack.defer(() => link.close());
  const { streams } = await jetstreamManager(link.connection);
  await streams.add({ name: "s", subjects: ["s.>"], allow_atomic: true, ...config });
  const js = new JetStream(link, "_INBOX.test");
  const writes = new GroupCommit(link, js, "s");
  const write = (n: number, bytes = 100) => writes.publish(`s.${n}`, Buffer.alloc(bytes));
  const info = () => streams.info("s");
  return Object.assign(stack, { link, js, writes, write, info, errors });
}

/** The code of each write's error, or "stored". */
function fates(writes: readonly Promise<unknown>[]): Promise<string[]> {
  return Promise.all(
    writes.map((write) =>
      write.then(
        () => "stored",
        ({ code }: MeshError) => code,
      ),
    ),
  );
}

const times = (fate: string, all: readonly string[]) => all.filter((one) => one === fate).length;

test("the first burst is a batch, after a probe that reads the broker's timestamps", async () => {
  vi.restoreAllMocks();
  vi.spyOn(WritePace.prototype, "takeProbe").mockReturnValue(0).mockReturnValueOnce(5);
  const stored = vi.spyOn(WritePace.prototype, "stored").mockReturnValue();
  const sent = vi.spyOn(JetStream.prototype, "publishBatch");
  await using site = await stream();
  await Promise.all(upTo(100).map((n) => site.write(n)));
  expect(sent.mock.calls.map(([, messages]) => messages.length)).toEqual([94]);
  async function storedMs(n: number): Promise<number> {
    const [seconds, nanos] = (await site.js.last("s", `s.${n}`))!.time.split(".");
    return Date.parse(`${seconds}Z`) + Number(nanos) / 1e6;
  }
  expect(stored.mock.lastCall![0]).toBeCloseTo((await storedMs(5)) - (await storedMs(4)), 2);
});

test("a broker that has proven its speed gets no batch", async () => {
  vi.restoreAllMocks();
  const sent = vi.spyOn(JetStream.prototype, "publishBatch");
  await using site = await stream({}, {});
  BrokerDisk.of(site.link)!.pace.confirmed(100, 2);
  await Promise.all(upTo(500).map((n) => site.write(n)));
  expect(sent).not.toHaveBeenCalled();
});

describe("writes that wait together", () => {
  test("go in one batch, and each learns its own sequence", async () => {
    const batches = batching();
    await using site = await stream();
    const sequences = await Promise.all(upTo(40).map((n) => site.write(n)));
    expect(batches()).toBe(1);
    await inTurn(upTo(40), async (n) => {
      expect((await site.js.last("s", `s.${n}`))?.sequence).toBe(sequences[n]);
    });
  });

  test("go singly if they are few, or too large for the headers of a batch", async () => {
    const batches = batching();
    await using site = await stream({}, { ...FLUSHING, maxPayload: 2_000 });
    await Promise.all(upTo(10).map((n) => site.write(n)));
    await Promise.all(upTo(40).map((n) => site.write(n, 1_990)));
    expect(batches()).toBe(0);
    expect((await site.info()).state.messages).toBe(50);
  });

  test("are stored once each by a stream that takes no batches", async () => {
    const batches = batching();
    await using site = await stream({ allow_atomic: false });
    await Promise.all(upTo(40).map((n) => site.write(n)));
    expect(batches()).toBe(1);
    expect((await site.info()).state.messages).toBe(40);
  });

  test("keep the rule that the first message on a subject stays", async () => {
    const batches = batching();
    const firstOnly = { max_msgs_per_subject: 1, discard: "new", discard_new_per_subject: true };
    await using site = await stream(firstOnly as Partial<StreamConfig>);
    const all = await fates([...upTo(40), 20].map((n) => site.write(n)));
    expect(batches()).toBe(3); // the whole, and its halves
    expect(all).toEqual([...upTo(40).map(() => "stored"), "CONFLICT"]);
  });

  test.each([
    ["its stream", { max_msgs_per_subject: 1, discard: "new", discard_new_per_subject: true }, {}],
    ["its condition", {}, { expect: { sequence: 0 } }],
  ])("stay in batches when one is refused by %s", async (_, config, options) => {
    batching();
    await using site = await stream(config as Partial<StreamConfig>);
    const write = (n: number) => site.writes.publish(`s.${n}`, Buffer.from("x"), options);
    await write(77);
    const single = vi.spyOn(site.js, "publish");
    const all = await fates(upTo(400).map(write));
    expect(all).toEqual(upTo(400).map((n) => (n === 77 ? "CONFLICT" : "stored")));
    expect(single.mock.calls.length).toBeLessThan(20);
    expect((await site.info()).state.messages).toBe(400);
  });

  test("are told exactly which of them a full stream has stored", async () => {
    const batches = batching();
    await using site = await stream({ max_bytes: 20_000, discard: "new" });
    const all = await fates(upTo(40).map((n) => site.write(n, 1_000)));
    expect(batches()).toBe(1);
    expect(new Set(all)).toEqual(new Set(["stored", "LIMIT_EXCEEDED"]));
    expect((await site.info()).state.messages).toBe(times("stored", all));
  });

  test("go singly in an account that a batch could fill", async () => {
    const batches = batching();
    const app = { users: [{ user: "u", password: "p" }], jetstream: { max_file: 20_000 } };
    await using site = await stream({}, { config: { accounts: { app }, no_auth_user: "u" } });
    const all = await fates(upTo(40).map((n) => site.write(n, 1_000)));
    expect(batches()).toBe(0);
    expect(new Set(all)).toEqual(new Set(["stored", "LIMIT_EXCEEDED"]));
    expect((await site.info()).state.messages).toBe(times("stored", all));
  });

  test.each([
    ["before the batch", true],
    ["in the same batch", false],
  ])("do not pass a fence that was raised %s", async (_, before) => {
    const batches = batching();
    await using site = await stream();
    const data = Buffer.from("x");
    const old = { subject: "s.fence", sequence: await site.js.publish("s.fence", data) };
    if (before) await site.js.publish("s.fence", data);
    const others = upTo(30).map((n) => site.write(n));
    if (!before) others.push(site.writes.publish("s.fence", data, { expect: old }));
    const [late] = await fates([site.writes.publish("s.late", data, { expect: old }), ...others]);
    expect(batches()).toBe(1);
    expect(late).toBe("TIMEOUT");
    await site.js.publish("s.fence", data);
    expect(await fates([site.writes.publish("s.late", data, { expect: old })])).toEqual([
      "CONFLICT",
    ]);
    expect(await site.js.last("s", "s.late")).toBeUndefined();
  });
});

test("a stream from before batches is given them, and a user that may not do so logs nothing", async () => {
  await using site = await stream({ allow_atomic: false });
  await allowBatches(site.link, (await site.info()).config);
  expect((await site.info()).config.allow_atomic).toBe(true);

  const permissions = { publish: { deny: ["$JS.API.STREAM.UPDATE.>"] } };
  const authorization = { users: [{ user: "u", password: "p", permissions }] };
  await using bound = await stream(
    { allow_atomic: false },
    { config: { authorization, no_auth_user: "u" } },
  );
  await allowBatches(bound.link, (await bound.info()).config);
  await bound.write(1);
  expect((await bound.info()).config.allow_atomic).toBeFalsy();
  expect(bound.errors).toEqual([]);
});

const Counter = entity("counter", {
  state: z.number(),
  initial: 0,
  events: { added: z.string() },
  fold: { added: (count) => count + 1 },
  commands: { add: { input: z.string(), output: z.number() } },
});

const join = (servers: string) => connect({ servers, mesh: "m", http: false, log: silent });

async function counters(servers: string) {
  const mesh = await join(servers);
  await mesh.host(Counter, {
    add(text, context) {
      const before = context.state;
      context.emit("added", text);
      return before + 1;
    },
  });
  const add = (key: number) => mesh.get(Counter, `key ${key}`).add("", { timeout: "60s" });
  await Promise.all(upTo(64).map((key) => add(key)));
  const recorded = async (key: number) =>
    (await mesh.get(Counter, `key ${key}`).at(new Date(Date.now() + 60_000))).state;
  return { add, recorded, [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]() };
}

test("each command is recorded once when the broker is killed among batches", async () => {
  const batches = batching();
  await using broker = await startBroker(FLUSHING);
  await using site = await counters(broker.url);
  const before = batches();
  const restart = { isOver: false };
  const counts = Promise.all(
    upTo(64).map(async (key) => {
      let count = 1;
      while (!restart.isOver) expect(await site.add(key)).toBe(++count);
      return count;
    }),
  );
  await expect.poll(batches, { timeout: 30_000 }).toBeGreaterThan(before + 3);
  await broker.restart({ signal: "SIGKILL" });
  restart.isOver = true;
  expect(await counts).toEqual(await Promise.all(upTo(64).map(site.recorded)));
}, 90_000);

test("when the broker's storage runs out within a batch, no command is recorded unknown to its owner and caller", async () => {
  batching();
  await using broker = await startBroker({ config: limited(200_000) });
  await using site = await counters(broker.url);
  const { mock } = vi.spyOn(JetStream.prototype, "publishBatch");
  const restart = { isOver: false };
  // The records are as small as a fence, so that no fence fits behind them.
  const adding = upTo(64).map(async (key) => {
    let count = 1;
    try {
      while (!restart.isOver) count = await site.add(key);
    } catch (error) {
      if (String(error).includes("may have been recorded")) return [count, count + 1];
    }
    return [count];
  });
  while (!mock.settledResults.some(({ type }) => type === "rejected"))
    if (await settledWithin(Promise.all(adding), 20)) break;
  await sleep(scaled(500));
  // A broker that starts finishes the batch that it had begun.
  await broker.restart({ config: limited(100_000_000) });
  restart.isOver = true;
  const possible = await Promise.all(adding);
  const counts = await Promise.all(upTo(64).map(site.add));
  expect(await Promise.all(upTo(64).map(site.recorded))).toEqual(counts);
  for (const [key, count] of counts.entries()) expect(possible[key]).toContain(count - 1);
}, 90_000);

test("effects that were recorded in batches are not repeated by the host that takes the tasks over", async () => {
  const batches = batching();
  const Worker = agent("worker", {
    capabilities: {
      run: { input: z.number(), output: z.array(z.string()), durable: { ackWait: scaled(1_000) } },
    },
  });
  await using broker = await startBroker(FLUSHING);
  await using proxy = await startProxy({ target: broker.url });
  await using first = await join(proxy.url);
  await using second = await join(broker.url);
  const [begun, recorded, over] = [gate(), gate(), gate()];
  const arrived = { begun: 0, recorded: 0 };
  const host = (mesh: typeof first, name: string) =>
    mesh.host(
      Worker,
      {
        async run(n, context) {
          if (++arrived.begun === 40) begun.open();
          const one = await context.effect("one", () => begun.opened.then(() => `${n} ${name}`));
          if (++arrived.recorded === 40) recorded.open();
          if (mesh === first) await over.opened;
          return [one, await context.effect("two", () => name)];
        },
      },
      { taskConcurrency: 64 },
    );
  await host(first, "first");
  const tasks = await Promise.all(upTo(40).map((n) => second.submit(Worker, "run", n)));
  await recorded.opened;
  expect(batches()).toBeGreaterThan(0);
  await proxy.cut();
  await host(second, "second");
  expect(await Promise.all(tasks.map((task) => task.result({ timeout: "60s" })))).toEqual(
    upTo(40).map((n) => [`${n} first`, "second"]),
  );
  await proxy.heal();
  over.open();
}, 90_000);

test.for([false, true])(
  "results in a batch reach their submitter, and never replace a cancel (isolated: %s)",
  async (isolated) => {
    const batches = batching();
    const Worker = agent("worker", {
      capabilities: { run: { input: z.number(), output: z.number(), durable: true } },
    });
    await using broker = await startBroker(FLUSHING);
    await using mesh = await connect({ servers: broker.url, http: false, log: silent, isolated });
    const { runtime, store, js } = sessions.get(mesh)!.tasks.services("worker");
    const pushed = new Set<string>();
    const feed = new TaskNotificationFeed(runtime, runtime.client, {
      received: ({ kind, id }) => void (kind === KINDS.response && pushed.add(id)),
      refused: ignore,
    });
    let [begun, end] = [0, gate()];
    const run = (n: number) => (begun++, end.opened.then(() => n));
    await mesh.host(Worker, { run }, { taskConcurrency: 64 });
    async function submitAll() {
      [begun, end] = [0, gate()];
      const tasks = await Promise.all(upTo(40).map((n) => mesh.submit(Worker, "run", n)));
      await expect.poll(() => begun).toBe(40);
      return tasks;
    }

    const first = await submitAll();
    end.open();
    expect(await Promise.all(first.map((task) => task.result()))).toEqual(upTo(40));
    await expect.poll(() => pushed.size).toBe(40);
    expect(batches()).toBe(1);

    const { id } = (await submitAll())[20]!;
    const { subjects } = runtime;
    const outcome = { error: new MeshError("CANCELED", "No.") };
    const canceled = envelopeBytes(resultFields({ id, client: "c", name: "run" }, "c", outcome, 1));
    await js.publish(isolated ? subjects.canceled(id) : subjects.done(id), canceled);
    end.open();
    await expect
      .poll(async () =>
        (await js.subjects(store.tasks, "*.>")).filter((one) => one.includes(".normal.")),
      )
      .toEqual([]);
    await expect.poll(() => pushed.size).toBe(79);
    expect([batches(), (await js.info(store.results)).state.messages]).toEqual([4, 80]);
    feed.unsubscribe();
  },
);
