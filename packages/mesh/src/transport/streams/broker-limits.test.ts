import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { agent, journal, state, topic, type MeshError } from "@plexus/core";
import { startBroker, startCluster, startProxy, type BrokerConfig } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { connect, type Mesh } from "../../mesh.ts";
import type { ConnectOptions } from "../../connect-options.ts";
import { inTurn, silent, upTo } from "../../../../../test/support/mesh.ts";

const number = z.number();
const Desk = agent("desk", {
  capabilities: {
    quote: { input: number, output: number },
    settle: { input: number, output: number, durable: { tenantConcurrency: 500 } },
  },
});
const Teller = agent("teller", { capabilities: { quote: { input: number, output: number } } });
const Printer = agent("printer", {
  capabilities: { print: { input: number, output: z.string(), durable: true } },
});
const Clerk = agent("clerk", {
  capabilities: {
    dead: { input: z.string(), output: number, durable: { retry: { attempts: 1 } } },
    effects: { input: z.string(), output: number, durable: true },
  },
});
const desk = { quote: (n: number) => n + 1, settle: (n: number) => n * 2 };
const Bars = topic("bars.{n}", { schema: z.object({ n: number }) });
const Fills = topic("fills", { schema: number, durable: true });
const Notes = topic("notes", { schema: z.string(), durable: true });
const sized = (maxBytes: number) => topic("sized", { schema: number, durable: { maxBytes } });
const Ledger = journal("ledger", { events: { booked: number } });
const Flags = state("flags", { schema: z.boolean() });
const REFUSED_MS = 4_500; // below the 5 s after which a request to the broker times out
const MIB = 1024 * 1024;

/** A broker whose one account has limits. */
function accountWith(jetstream: object, limits: object = {}): BrokerConfig {
  const users = [{ user: "a", password: "a" }];
  const system = { users: [{ user: "s", password: "s" }] };
  const account = { users, jetstream: { max_mem: 1e9, max_file: 1e9, ...jetstream }, limits };
  return { accounts: { A: account, SYS: system }, system_account: "SYS" };
}

async function site(config: BrokerConfig) {
  const broker = await startBroker({ config });
  const opened: Mesh[] = [];
  const auth = "accounts" in config ? { user: "a", password: "a" } : {};
  return {
    broker,
    async join(options: ConnectOptions = {}): Promise<Mesh> {
      const common = { servers: broker.url, http: false, log: silent, ...auth } as const;
      const mesh = await connect({ ...common, ...options });
      opened.push(mesh);
      return mesh;
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(opened.map((mesh) => mesh.close()));
      await broker[Symbol.asyncDispose]();
    },
  };
}

async function refusal(work: Promise<unknown>): Promise<{ code: string; message: string }> {
  const began = performance.now();
  const outcome = await work.then(
    () => ({ code: "none", message: "it succeeded" }),
    (error: { code: string; message: string }) => error,
  );
  expect(performance.now() - began).toBeLessThan(REFUSED_MS);
  return outcome;
}

/** Makes room in a stream. */
async function purge(servers: string, stream: string): Promise<void> {
  const admin = await connectNats({ servers, user: "a", pass: "a" });
  await (await jetstreamManager(admin)).streams.purge(stream);
  await admin.close();
}

test("an account of five streams that wants a size for each holds calls, events and tasks; what comes next is told why not", async () => {
  const tiny = { max_streams: 5, max_bytes_required: true, max_mem: 8 * MIB, max_file: 64 * MIB };
  await using small = await site(accountWith(tiny));
  const [host, mesh] = [await small.join(), await small.join()];
  await host.host(Desk, desk);
  await mesh.agents.waitFor(Desk);
  expect(await mesh.get(Desk).quote(1)).toBe(2);
  await mesh.publish(Bars, { n: 1 });
  expect(await (await mesh.submit(Desk, "settle", 2)).result()).toBe(4);
  const { code, message } = await refusal(mesh.lease("one"));
  expect(code).toBe("LIMIT_EXCEEDED");
  expect(message).toContain("max_streams");
  expect(message).toContain("has 5 of 5 streams, 5 of them of mesh plexus");
});

test.each([false, true])(
  "a registry is kept on file where streams may have no memory, unless the server's files can stall (sizes required: %s)",
  async (max_bytes_required) => {
    await using memoryless = await site(accountWith({ max_mem: 0, max_bytes_required }));
    const ask = async (): Promise<number> => {
      const [host, mesh] = [await memoryless.join(), await memoryless.join()];
      await host.host(Teller, { quote: (n) => n });
      await mesh.agents.waitFor(Teller);
      return mesh.get(Teller).quote(1);
    };
    const stalling = /^2\.14\.[0-4]$/.test(memoryless.broker.version);
    const outcome = await ask().catch((error: MeshError) => error.code);
    expect(outcome).toBe(stalling ? "LIMIT_EXCEEDED" : 1);
  },
);

test("a topic that is larger than the account is refused, not given a stream that forgets sooner", async () => {
  await using limited = await site(accountWith({ max_file: 4 * MIB, max_bytes_required: true }));
  const mesh = await limited.join();
  await expect(mesh.publish(sized(50 * MIB), 1)).rejects.toMatchObject({
    code: "LIMIT_EXCEEDED",
    message: expect.stringMatching(/maxBytes.*max_file/),
  });
  await (await limited.join()).publish(sized(2 * MIB), 1);
  expect(await mesh.topics()).toMatchObject([{ events: 1, maxBytes: 2 * MIB }]);
});

test("on a cluster, where each replica counts, streams get equal shares of the account", async () => {
  const limits = { max_file: 60 * MIB, max_streams: 8, max_bytes_required: true };
  await using cluster = await startCluster({ config: accountWith(limits) });
  const login = { servers: cluster.url, user: "a", password: "a" };
  await using mesh = await connect({ ...login, http: false, log: silent });
  const names = upTo(7).map((n) => `t${n}`);
  await inTurn(names, (name) => mesh.publish(topic(name, { schema: number, durable: true }), 1));
  const sizes = (await mesh.topics()).map(({ maxBytes }) => Math.round((maxBytes! * 3 * 7) / MIB));
  expect(sizes).toEqual(names.map(() => 60));
});

test("a task is stopped though the user who cancels it may not tell its host", async () => {
  const denied = { user: "c", password: "c", permissions: { publish: { deny: ["plexus.ctl.>"] } } };
  await using limited = await site({
    authorization: { users: [{ user: "a", password: "a" }, denied] },
  });
  const host = await limited.join({ user: "a", password: "a" });
  const running = Promise.withResolvers<AbortSignal>();
  await host.host(Printer, {
    print(_, { signal }) {
      running.resolve(signal);
      return new Promise(() => undefined);
    },
  });
  const task = await (await limited.join({ user: "c", password: "c" })).submit(Printer, "print", 1);
  const signal = await running.promise;
  expect(await task.cancel()).toBe(true);
  await expect.poll(() => signal.aborted, { timeout: 30_000 }).toBe(true);
});

test("the size that a process gives its streams holds, and a full one refuses what comes", async () => {
  await using limited = await site(accountWith({}));
  const mesh = await limited.join({ streams: { maxBytes: 256 * 1024 } });
  const note = "x".repeat(60_000);
  const outcomes: unknown[] = [];
  await inTurn(upTo(8), async () => {
    outcomes.push(
      await mesh.publish(Notes, note).then(
        () => "stored",
        (error: unknown) => error,
      ),
    );
  });
  expect(outcomes.filter((outcome) => outcome === "stored")).toHaveLength(4);
  expect(outcomes.at(-1)).toMatchObject({
    code: "LIMIT_EXCEEDED",
    message: expect.stringContaining("max_bytes"),
  });
  await expect(limited.join({ streams: { maxBytes: 1.5 } })).rejects.toMatchObject({
    code: "INVALID_INPUT",
  });
});

test("who waits for a task whose result the broker does not take is told why, and gets it once there is room", async () => {
  await using limited = await site(accountWith({}));
  const streams = { maxBytes: 256 * 1024 };
  const join = () => limited.join({ streams });
  const [host, mesh, other] = [await join(), await join(), await join()];
  let executed = 0;
  await host.host(Printer, { print: (n) => `${++executed && n}`.padEnd(60_000) });
  const tasks = await Promise.all(upTo(6).map((n) => mesh.submit(Printer, "print", n)));
  const outcomes = await Promise.all(tasks.map((task) => refusal(task.result())));
  const waiting = tasks.filter((_, n) => outcomes[n]?.code !== "none");
  expect(waiting).toHaveLength(2);
  const late = waiting.flatMap(({ id }) => [
    mesh.tasks.get(id).result(),
    other.tasks.get(id).result(),
  ]);
  const told = [...outcomes, ...(await Promise.all(late.map(refusal)))];
  for (const { code, message } of told.filter((outcome) => outcome.code !== "none")) {
    expect(code).toBe("LIMIT_EXCEEDED");
    expect(message).toMatch(/plexus-results .*max_bytes/);
  }
  expect(told.filter(({ code }) => code === "LIMIT_EXCEEDED")).toHaveLength(6);

  await purge(limited.broker.url, "plexus-results");
  const ended = async (id: string) => (await other.tasks.get(id).status()).state;
  await expect
    .poll(() => Promise.all(waiting.map(({ id }) => ended(id))))
    .toEqual(["completed", "completed"]);
  const results = await Promise.all(waiting.map((task) => task.result()));
  expect(results.map((text) => text.length)).toEqual([60_000, 60_000]);
  expect(executed).toBe(6);
});

test("a task behind those whose results the broker does not take tells why, and so do its status, the submitter and the metrics", async () => {
  await using limited = await site(accountWith({}));
  const join = () => limited.join({ streams: { maxBytes: 256 * 1024 } });
  const [host, mesh] = [await join(), await join()];
  await host.host(Printer, { print: (n) => String(n).padEnd(60_000) }, { taskConcurrency: 2 });
  await mesh.agents.waitFor(Printer);
  const tasks = await Promise.all(upTo(8).map((n) => mesh.submit(Printer, "print", n)));
  const unrecorded = (): Promise<string> => host.metrics.metrics();
  await expect
    .poll(unrecorded, { timeout: 20_000 })
    .toMatch(/plexus_tasks_unrecorded\{agent="printer"\} 2/);
  const last = await mesh.submit(Printer, "print", 9);
  const told = {
    code: "LIMIT_EXCEEDED",
    message: expect.stringMatching(/plexus-results.*max_bytes/),
  };
  await expect(last.result({ timeout: "20s" })).rejects.toMatchObject(told);
  expect(await last.status()).toMatchObject({ state: "submitted", waitsFor: told });
  const listed = await mesh.tasks.list({ state: "working" });
  expect(listed.map(({ waitsFor }) => waitsFor)).toEqual(
    [told, told].map((one) => expect.objectContaining(one)),
  );
  for (let left = true; left;) {
    await purge(limited.broker.url, "plexus-results");
    const states = await Promise.all(
      [...tasks, last].map((task) =>
        task.status().then(
          (status) => status.state,
          () => "purged",
        ),
      ),
    );
    left = states.includes("working") || states.includes("submitted");
  }
});

test.each(["dead", "effects"] as const)(
  "who waits is told, too, if it is the stream of %s that is full",
  async (name) => {
    await using limited = await site(accountWith({}));
    const mesh = await limited.join({ streams: { maxBytes: 256 * 1024 } });
    await mesh.host(Clerk, {
      dead: () => {
        throw new Error("no luck");
      },
      effects: async (text, context) => (await context.effect("copy", () => text)).length,
    });
    let end = { code: "none", message: "" };
    for (let n = 0; n < 10 && end.code !== "LIMIT_EXCEEDED"; n++) {
      const task = await mesh.submit(Clerk, name, "x".repeat(60_000));
      end = await refusal(task.result());
    }
    expect(end.message).toMatch(new RegExp(`^Stream plexus-${name} .*max_bytes`));
    await purge(limited.broker.url, `plexus-${name}`);
  },
);

test("storage of the account that is used up in the middle of work is named at once", async () => {
  await using full = await site(accountWith({ max_file: 300_000 }));
  const mesh = await full.join();
  const note = "x".repeat(60_000);
  await mesh.publish(Notes, note);
  let last: { code: string; message: string } = { code: "none", message: "" };
  for (let n = 0; n < 10 && last.code === "none"; n++)
    last = await refusal(mesh.publish(Notes, note));
  expect(last.code).toBe("LIMIT_EXCEEDED");
  expect(last.message).toContain("max_file");
});

test("a subscription over the limit is refused, of several at once those that do not fit", async () => {
  await using few = await site(accountWith({}, { max_subscriptions: 20 }));
  const mesh = await few.join();
  let got = 0;
  const subscribe = (n: number) => mesh.subscribe(Bars, () => got++, { where: { n } });
  const outcomes = await Promise.allSettled(upTo(30).map(subscribe));
  const subscribed = outcomes.filter(({ status }) => status === "fulfilled");
  const refused = outcomes.filter(({ status }) => status === "rejected");
  expect(refused.length).toBeGreaterThan(9);
  expect(subscribed.length).toBeGreaterThan(9);
  for (const { reason } of refused as PromiseRejectedResult[]) {
    expect(reason).toMatchObject({
      code: "LIMIT_EXCEEDED",
      message: expect.stringContaining("max_subscriptions"),
    });
  }
  await inTurn(upTo(30), (n) => mesh.publish(Bars, { n }));
  await expect.poll(() => got).toBe(subscribed.length);
  expect(await refusal(mesh.host(Teller, { quote: (n) => n }))).toMatchObject({
    code: "LIMIT_EXCEEDED",
  });
  expect(mesh.agents()).toEqual([]);
});

test("consumers over the limit are refused, and what needs none goes on", async () => {
  await using few = await site(accountWith({ max_consumers: 4 }));
  const mesh = await few.join();
  await mesh.publish(Fills, 1);
  const outcomes = await Promise.all(
    upTo(6).map((n) =>
      refusal(mesh.subscribe(Fills, () => 0, { name: `reader-${n}`, from: "new" })),
    ),
  );
  const refused = outcomes.filter(({ code }) => code !== "none");
  expect(refused.length).toBeGreaterThan(0);
  for (const { code, message } of refused) {
    expect(code).toBe("LIMIT_EXCEEDED");
    expect(message).toContain("max_consumers");
  }
  await mesh.publish(Fills, 2);
});

test("work fits itself into the server's limits on windows, requests, batches and deliveries", async () => {
  const limits = {
    duplicate_window: "1m",
    max_request_batch: 50,
    max_ack_pending: 50,
    batch: { max_msgs: 20 },
  };
  await using strict = await site({ jetstream: { limits } });
  const mesh = await strict.join();
  await mesh.host(Desk, desk, { taskConcurrency: 100 });
  const tasks = await Promise.all(upTo(150).map((n) => mesh.submit(Desk, "settle", n)));
  expect(await Promise.all(tasks.map((task) => task.result()))).toEqual(
    upTo(150).map((n) => n * 2),
  );
  const ledger = mesh.journal(Ledger);
  const one = (data: number) => ledger.append("k", { type: "booked", data });
  await Promise.all(upTo(100).map(one));
  const told: number[] = [];
  const following = await mesh.subscribe(Fills, (n) => void told.push(n), { from: "all" });
  await Promise.all(upTo(200).map((n) => mesh.publish(Fills, n)));
  await expect.poll(() => told).toEqual(upTo(200));
  await following.unsubscribe();
  await mesh.state(Flags).set("up", true);
  const all = upTo(30).map((data) => ({
    key: `k${data}`,
    events: { type: "booked", data } as const,
  }));
  expect(await refusal(ledger.appendAll(all))).toMatchObject({
    code: "LIMIT_EXCEEDED",
    message: expect.stringContaining("batch.max_msgs"),
  });
});

test("an account without JetStream is refused with the line that it lacks", async () => {
  const account = { users: [{ user: "a", password: "a" }] };
  const system = { users: [{ user: "s", password: "s" }] };
  const config = { accounts: { A: account, SYS: system }, system_account: "SYS" };
  await using bare = await site(config);
  const { code, message } = await refusal(bare.join());
  expect(code).toBe("UNAUTHORIZED");
  expect(message).toContain("jetstream: enabled");
});

test("a message over the account's limit is refused, though the server would take it", async () => {
  await using narrow = await site(accountWith({}, { max_payload: 65_536 }));
  const mesh = await narrow.join();
  await mesh.host(Teller, { quote: (n) => n });
  expect(await refusal(mesh.publish(Notes, "x".repeat(100_000)))).toMatchObject({
    code: "MESSAGE_TOO_LARGE",
    message: expect.stringContaining("65536"),
  });
  expect(await mesh.get(Teller).quote(1)).toBe(1);
});

test("processes that have crashed do not use up the consumers of an account", async () => {
  await using limited = await site(accountWith({ max_consumers: 2 }));
  await using proxy = await startProxy({ target: limited.broker.url });
  const living = await limited.join();
  await limited.join({ servers: proxy.url });
  expect((await refusal(limited.join())).message).toContain("max_consumers");
  await proxy.cut();
  await (await limited.join()).host(Teller, { quote: (n) => n + 1 });
  await living.agents.waitFor(Teller);
  expect(await living.get(Teller).quote(1)).toBe(2);
});

test("an account that runs full stores no half of what is appended together", async () => {
  await using limited = await site(accountWith({ max_file: 100_000 }));
  const notes = (await limited.join()).journal(journal("notes", { events: { noted: z.string() } }));
  const events = { type: "noted", data: "x".repeat(6_000) } as const;
  await notes.append("first", { type: "noted", data: "x".repeat(78_000) });
  const pairs = upTo(3).map((n) =>
    notes.appendAll([`a${n}`, `b${n}`].map((key) => ({ key, events }))),
  );
  const refused = { reason: { message: expect.stringContaining("max_file") } };
  expect(await Promise.allSettled(pairs)).toMatchObject([
    { status: "fulfilled" },
    refused,
    refused,
  ]);
  expect(await Array.fromAsync(notes.read(), ({ key }) => key)).toEqual(["first", "a0", "b0"]);
});
