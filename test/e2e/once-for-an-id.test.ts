import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { assistant, conversation, serve } from "@plexus/assistant";
import { MeshError, agent, entity, journal, role, topic } from "@plexus/core";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { startLossyWay } from "../support/lost-answer.ts";
import { upTo, useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";
import { startSecured } from "../support/secured.ts";
import { storedValues, warningLog } from "../support/stored-events.ts";

const meshes = useMeshes();
const models = useModels();
const durable = { retry: { attempts: 3, first: 1, max: 1 } };
const Days = topic("days", { schema: z.null(), durable: true });
const Brief = topic("brief", { schema: z.unknown(), durable: { dedupe: "1s" } });
const Ledger = journal("ledger", { events: { booked: z.number() } });
const Mailer = agent("mailer", {
  capabilities: { mail: { input: z.string(), output: z.string(), durable } },
});
const Stock = entity("stock", {
  partitions: 1,
  state: z.number(),
  initial: 0,
  events: { added: z.number() },
  fold: { added: (sum, more) => sum + more },
  commands: {
    add: { input: z.number(), output: z.void() },
    count: { input: z.null(), output: z.number() },
  },
});
const contracts = {
  listener: agent("desk", { capabilities: { work: { on: Days, durable } } }),
  task: agent("desk", {
    capabilities: { work: { input: z.null(), output: z.unknown(), durable } },
  }),
};

type Kind = keyof typeof contracts;

async function start(mesh: Mesh, kind: Kind, handler: (context: TaskContext) => Promise<unknown>) {
  const contract = contracts[kind] as typeof contracts.task;
  await mesh.host(contract, { work: (_, context) => handler(context) });
  return mesh.submit(contract, "work", null);
}

function failIf(condition: boolean): void {
  if (condition) throw new Error("planned");
}

/** Hosts a target of each kind. Returns a function for each that sends to it, and one that counts what has taken effect. */
async function targets(mesh: Mesh) {
  const counts = { tasks: 0, runs: 0 };
  const graph = new StateGraph({ n: z.number() }, { name: "shipping" })
    .addNode("ship", () => (counts.runs++, {}))
    .addEdge(START, "ship")
    .addEdge("ship", END)
    .compile();
  const server = await models.server();
  const llm = await models.open({ groups: { helper: { deployments: [deployment(server)] } } });
  const helper = assistant("helper", { instructions: "Be brief." });
  await Promise.all([
    mesh.host(Mailer, { mail: (text) => (counts.tasks++, text) }),
    mesh.host(Stock, {
      add: (more, context) => context.emit("added", more),
      count: (_, context) => context.state,
    }),
    hostGraph(mesh, graph),
    serve(mesh, helper, { llm }),
  ]);
  const booked = { type: "booked", data: 1 } as const;
  const chat = conversation(mesh, helper, "ada");
  const sends = {
    publish: (id?: string) => mesh.publish(Brief, 1, id ? { id } : {}),
    submit: async (key?: string) =>
      (await mesh.submit(Mailer, "mail", "a", key ? { key } : {})).result(),
    command: (id?: string) => mesh.get(Stock, "direct").add(1, id ? { id } : {}),
    send: async (id?: string) =>
      (await mesh.get(Stock, "stored").add.send(1, id ? { id } : {})).result(),
    append: (id?: string) => mesh.journal(Ledger).append("one", booked, id ? { id } : {}),
    appendAll: (id?: string) =>
      mesh
        .journal(Ledger)
        .appendAll(
          ["two", "three"].map((key) =>
            id ? { key, events: booked, id } : { key, events: booked },
          ),
        ),
    run: (id?: string) => remoteGraph(mesh, graph).invoke({ n: 1 }, id ? { id } : {}),
    message: (id?: string) => chat.send("Hello", { id }).result,
  };
  const effects = async () => ({
    ...counts,
    events: (await storedValues(mesh, Brief)).length,
    commands: await mesh.get(Stock, "direct").count(null),
    stored: await mesh.get(Stock, "stored").count(null),
    appends: (await Array.fromAsync(mesh.journal(Ledger).read())).length / 3,
    messages: (await chat.export()).length / 2,
  });
  return { sends, effects };
}

/** Makes the journal forget ids as soon as the topic does. */
async function shortenLedgerWindow(mesh: Mesh): Promise<void> {
  await Array.fromAsync(mesh.journal(Ledger).read());
  const { streams } = await jetstreamManager(await meshes.nats());
  const name = await streams.find(`${meshes.name}.journal.ledger.one`);
  await streams.update(name, { duplicate_window: 1e9 });
}

describe.for(["listener", "task"] as const)("in a %s", (kind) => {
  test("everything takes effect once for an effect's key of any form, also after the broker has forgotten it", async () => {
    const log = warningLog();
    const mesh = await meshes.join({ log });
    const { sends, effects } = await targets(mesh);
    await shortenLedgerWindow(mesh);
    const results: unknown[] = [];
    const task = await start(mesh, kind, async (context) => {
      const key = await context.effect(["für alle ✓ ".repeat(30)], String);
      for (const id of [key, "zwei Wörter"]) {
        const all = [];
        for (const send of Object.values(sends)) all.push(await send(id));
        results.push(all);
      }
      if (context.attempt === 1) await sleep(2_500);
      failIf(context.attempt === 1);
    });
    await task.result();
    expect(new Set(Object.values(await effects()))).toEqual(new Set([2]));
    expect(results.slice(2)).toEqual(results.slice(0, 2));
    expect(log.warnings.filter((text) => /no id|dropped/.test(text))).toEqual([]);
  });

  test("an append whose confirmation was lost is found after the broker has forgotten its id", async () => {
    await using way = await startLossyWay(meshes.broker.url);
    const mesh = await meshes.join({ servers: way.url });
    await shortenLedgerWindow(mesh);
    const ledger = mesh.journal(Ledger);
    const task = await start(mesh, kind, async ({ attempt }) => {
      if (attempt === 1) way.loseAnswerTo(`${mesh.mesh}.journal.ledger`);
      const options = { id: "own", timeout: 1 + Number(attempt > 1) * 20_000 + 500 };
      const appending = ledger.append("one", { type: "booked", data: attempt }, options);
      if (attempt > 1) return void (await appending);
      await Promise.all([
        appending.catch(() => undefined),
        sleep(2_500).then(() => way.reconnect()),
      ]);
      return failIf(true);
    });
    await task.result();
    expect(await Array.fromAsync(ledger.read(), ({ data }) => data)).toEqual([1]);
  });

  test("events and appends without an id do not overtake those with one", async () => {
    const mesh = await meshes.join();
    const ledger = mesh.journal(Ledger);
    const task = await start(mesh, kind, async () => {
      for (const n of [1, 2, 3, 4]) {
        const options = n % 2 === 1 ? { id: `id ${n}` } : {};
        void mesh.publish(Brief, n, options);
        void ledger.append("one", { type: "booked", data: n }, options);
      }
    });
    await task.result();
    expect(await storedValues(mesh, Brief)).toEqual([1, 2, 3, 4]);
    expect(await Array.fromAsync(ledger.read(), ({ data }) => data)).toEqual([1, 2, 3, 4]);
  });
});

test("a task ends although work that it has started goes on publishing with ids, in order", async () => {
  const mesh = await meshes.join();
  const ended = new AbortController();
  const sending: Promise<void>[] = [];
  const feed = async () => {
    do {
      const [n, next] = [sending.length, sending.length + 1];
      sending.push(mesh.publish(Brief, n, { id: `${n}` }), mesh.publish(Brief, next));
      await sending[n];
    } while (!ended.signal.aborted);
  };
  let feeding: Promise<unknown> | undefined;
  const task = await start(mesh, "task", async () => {
    feeding = Promise.all([feed(), Promise.resolve().then(feed), sleep(0).then(feed)]);
  });
  await task.result({ timeout: 10_000 }).finally(() => ended.abort());
  await feeding;
  await Promise.all(sending);
  expect(await storedValues(mesh, Brief)).toEqual(upTo(sending.length));
});

test("a retry looks for many unconfirmed appends without reading their key once for each", async () => {
  const mesh = await meshes.join();
  const [ledger, count] = [mesh.journal(Ledger), 200];
  const append = (n: number, options = {}) =>
    ledger.append("one", { type: "booked", data: n }, { id: `${n}`, ...options });
  await Promise.all(upTo(count / 2).map((n) => append(2 * n)));
  const sent = async () => {
    const varz = await fetch(`${meshes.broker.monitorUrl}/varz`);
    return ((await varz.json()) as { out_msgs: number }).out_msgs;
  };
  const before = await sent();
  const sequences: number[] = [];
  const task = await start(mesh, "task", async ({ attempt }) => {
    const options = attempt === 1 ? { signal: AbortSignal.abort() } : {};
    const outcomes = await Promise.allSettled(upTo(count).map((n) => append(n, options)));
    failIf(attempt === 1);
    for (const one of outcomes) if (one.status === "fulfilled") sequences.push(one.value.sequence);
  });
  await task.result();
  expect((await sent()) - before).toBeLessThan(40 * count);
  const stored = await Array.fromAsync(ledger.read());
  expect(stored).toHaveLength(count);
  expect(stored.map(({ data }) => sequences[data])).toEqual(stored.map((one) => one.sequence));
});

test.for(["listener", "task"] as const)(
  "a %s's retry gets the same run, turn and append without an id",
  async (kind) => {
    const mesh = await meshes.join();
    const { sends, effects } = await targets(mesh);
    const task = await start(mesh, kind, async ({ attempt }) => {
      for (const send of Object.values(sends)) await send();
      failIf(attempt === 1);
    });
    await task.result();
    await expect.poll(async () => new Set(Object.values(await effects()))).toEqual(new Set([1]));
  },
);

test.for([{}, { id: "own" }])("a read with %j is asked again", async (options) => {
  const [mesh, other] = await Promise.all([meshes.join(), meshes.join()]);
  await targets(other);
  const [read, added] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const task = await start(mesh, "listener", async () => {
    const count = await mesh.get(Stock, "nails").count(null, options);
    read.resolve();
    await added.promise;
    failIf(count === 0);
  });
  await read.promise.then(() => other.get(Stock, "nails").add(5)).then(added.resolve);
  await expect(task.result()).resolves.toBeUndefined();
});

test.for([
  ["tenant", { tenant: "acme" }, { tenant: "globex" }],
  ["delay", { delay: 1 }, { delay: 2 }],
  ["at", { at: 1.7e12 }, { at: 1.7e12 + 1 }],
] as const)("submissions that differ only in %s are two tasks", async ([, first, second]) => {
  const mesh = await meshes.join();
  const ids: string[] = [];
  const task = await start(mesh, "listener", async ({ attempt }) => {
    const all = attempt > 1 ? [second, first] : [first];
    const tasks = await Promise.all(all.map((terms) => mesh.submit(Mailer, "mail", "a", terms)));
    ids.push(...tasks.map(({ id }) => id));
    failIf(attempt === 1);
  });
  await task.result();
  expect([new Set(ids).size, ids[2]]).toEqual([2, ids[0]]);
});

test("a submission whose start is computed from the clock is not repeated, but a dead letter", async () => {
  const mesh = await meshes.join();
  const ids = new Set<string>();
  const task = await start(mesh, "listener", async ({ attempt }) => {
    ids.add((await mesh.submit(Mailer, "mail", "a", { at: Date.now() + 60_000 * attempt })).id);
    failIf(attempt === 1);
  });
  await expect(task.result()).rejects.toThrow("{ key: ");
  expect(ids.size).toBe(1);
});

test("a dead letter submits no expired task again, even if its handler newly asks about it", async () => {
  const mesh = await meshes.join({ tasks: { results: "3s" } });
  const mails: string[] = [];
  await mesh.host(Mailer, { mail: (text) => (mails.push(text), text) });
  let mended = false;
  const task = await start(mesh, "listener", async () => {
    await mesh.submit(Mailer, "mail", "unasked", { key: "unasked" });
    const keyed = await mesh.submit(Mailer, "mail", "keyed", { key: "keyed" });
    const keyless = await mesh.submit(Mailer, "mail", "keyless");
    const heard = await mesh.submit(Mailer, "mail", "heard", { key: "heard" });
    if (!mended) throw new MeshError("INVALID_INPUT", "a bug");
    await keyed.result();
    await keyless.result();
    await Array.fromAsync(heard.events());
  });
  await expect(task.result()).rejects.toThrow("a bug");
  await sleep(5_000);
  mended = true;
  await (await mesh.tasks.deadLetters.retry(task.id)).result();
  expect(mails).toHaveLength(4);
});

test("a task's late retry repeats no command whose id the key has forgotten", async () => {
  const mesh = await meshes.join();
  await targets(mesh);
  const nails = mesh.get(Stock, "nails");
  let mended = false;
  const task = await start(mesh, "task", async ({ id }) => {
    await nails.add(5_000, { id: `${id}:box` });
    if (!mended) throw new MeshError("INVALID_INPUT", "a bug");
  });
  await expect(task.result()).rejects.toThrow("a bug");
  for (const _ of upTo(14)) await Promise.all(upTo(100).map(() => nails.add(1)));
  mended = true;
  await (await mesh.tasks.deadLetters.retry(task.id)).result();
  expect(await nails.count(null)).toBe(6_400);
});

const dropped = (warnings: string[]) => warnings.filter((text) => text.includes("has dropped"));

describe("an id that a topic drops", () => {
  const schema = z.object({ shop: z.string() });
  const Orders = topic("orders.{shop}", { schema, durable: true });

  test("is warned of if another process has used it on another subject", async () => {
    const log = warningLog();
    const [mesh, other] = await Promise.all([meshes.join({ log }), meshes.join()]);
    for (const id of ["same", "other"]) await other.publish(Orders, { shop: "a" }, { id });
    await mesh.publish(Orders, { shop: "a" }, { id: "same" });
    await mesh.publish(Orders, { shop: "b" }, { id: "other" });
    await expect.poll(() => dropped(log.warnings)).toEqual([expect.stringContaining('"other"')]);
  });

  test("causes no warning if it is a true repeat, and the role may not read the topic", async () => {
    const log = warningLog();
    await using secured = await startSecured([role("shop", { publishes: [Orders] })], { log });
    for (const name of ["first", "second"])
      await (await secured.join(name, "shop")).publish(Orders, { shop: "a" }, { id: "7" });
    await sleep(500);
    expect(log.warnings).toEqual([]);
  });

  test("is warned of if it is in the same batch", async () => {
    const log = warningLog();
    const mesh = await meshes.join({ log });
    await Promise.all(["a", "b", "c"].map((shop) => mesh.publish(Orders, { shop }, { id: "7" })));
    await expect.poll(() => dropped(log.warnings)).toHaveLength(1);
  });
});
