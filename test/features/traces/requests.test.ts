import { createHmac } from "node:crypto";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { assistant, conversation, serve } from "@plexus/assistant";
import { MeshError, agent, entity, journal, role, topic } from "@plexus/core";
import { consoleRole, startGateway } from "@plexus/gateway";
import { explain, type Explanation } from "@plexus/gateway/why";
import { openModels } from "@plexus/llm";
import { connect, type ConnectOptions, type Mesh } from "@plexus/mesh";
import { startBroker, startModelServer } from "@plexus/testing";
import { END, START, StateGraph, graphTask, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterAll, expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { fired, gate, silent, upTo } from "../../support/mesh.ts";
import { deployment } from "../../support/models.ts";
import { startSecured } from "../../support/secured.ts";

const broker = await startBroker();
afterAll(() => broker[Symbol.asyncDispose]());
let meshes = 0;
const join = (options: ConnectOptions = {}) =>
  connect({ servers: broker.url, mesh: `m${meshes++}`, log: silent, http: false, ...options });

const schema = z.object({ shop: z.string(), item: z.string() });
const Orders = topic("orders.{shop}", { schema, durable: true });
const Packed = topic("packed", { schema, durable: true, key: ({ shop }) => shop });
const Packer = agent("packer", { capabilities: { pack: { on: Orders } } });
const Courier = agent("courier", { capabilities: { ship: { on: Packed } } });
const Printer = agent("printer", {
  capabilities: { label: { input: z.string(), output: z.string(), durable: true } },
});
const lamp = { shop: "north", item: "lamp" };
const CHAIN = ["orders.north", " packer.pack completed", "  packed", "   courier.ship completed"];

const outline = ({ request }: Explanation) =>
  request!.steps.map(({ depth, name, state = "" }) =>
    `${" ".repeat(depth)}${name} ${state}`.trimEnd(),
  );
const completed = (mesh: Mesh, count: number) =>
  expect.poll(async () => (await mesh.tasks.search()).counts.completed).toBe(count);

async function hostChain(mesh: Mesh) {
  const shipped: string[] = [];
  await mesh.host(Packer, { pack: (order, context) => context.emit(Packed, order) });
  await mesh.host(Courier, { ship: (_, { id }) => void shipped.push(id) });
  return shipped;
}

/** A model of which each call costs one cent. */
async function centModel(mesh: Mesh) {
  const server = await startModelServer();
  const groups = {
    default: { deployments: [{ ...deployment(server), price: { input: 10, output: 0 } }] },
  };
  const models = await openModels({ fleet: mesh, groups });
  const prepare = () =>
    server.next({ kind: "reply", text: "Yes.", usage: { inputTokens: 1_000, outputTokens: 1 } });
  return {
    server,
    models,
    prepare,
    async ask() {
      prepare();
      return (await models.generate("any", "Well?")).text;
    },
    [Symbol.asyncDispose]: () =>
      models[Symbol.asyncDispose]().then(() => server[Symbol.asyncDispose]()),
  };
}

test.each([false, true])(
  "a webhook's id leads to all its work, with the cost of every attempt (isolated: %s)",
  async (isolated) => {
    await using mesh = await join({ isolated });
    await using model = await centModel(mesh);
    let label = "";
    await mesh.host(Printer, { label: () => model.ask() });
    await mesh.host(Packer, {
      async pack(order, context) {
        await context.effect(["size"], () => model.ask());
        await model.ask();
        if (context.attempt === 1) throw new Error("No tape.");
        context.emit(Packed, order);
      },
    });
    await mesh.host(Courier, {
      async ship({ item }, { id }) {
        label = (await mesh.submit(Printer, "label", item, { key: id })).id;
      },
    });
    const [secret, body] = ["the-secret-of-this-test", JSON.stringify(lamp)];
    const senders = { hub: { signature: "github", secret, events: { "*": Orders } } } as const;
    await using gateway = await startGateway(mesh, { port: 0, callers: {}, senders });
    const headers = {
      "content-type": "application/json",
      "x-github-event": "push",
      "x-github-delivery": "d-1",
      "x-hub-signature-256": `sha256=${createHmac("sha256", secret).update(body).digest("hex")}`,
    };
    await fetch(`${gateway.url}/senders/hub`, { method: "POST", body, headers });
    await completed(mesh, 3);
    expect(model.server.count).toBe(4);
    for (const id of ["d-1", label, "packed#1"]) {
      const told = await explain(mesh, id);
      expect(outline(told)).toEqual([...CHAIN, "    printer.label completed"]);
      expect(told.request).toMatchObject({ tasks: 3, modelCalls: 4, costUsd: 0.04 });
      expect(told.request!.steps.map(({ input }) => input)).toEqual([
        lamp,
        lamp,
        lamp,
        lamp,
        "lamp",
      ]);
      expect(told.request!.steps[0]!.notes).toEqual(["d-1 from hub"]);
      expect(told.request!.steps[1]!.facts.at(-1)!.text).toContain("No tape.");
    }
    expect((await mesh.tasks.search({ text: "d-1" })).tasks).toMatchObject([{ agent: "packer" }]);
  },
);

const sent = async () =>
  ((await (await fetch(`${broker.monitorUrl}/varz`)).json()) as { out_bytes: number }).out_bytes;

async function queuedBytes({ mesh }: Mesh): Promise<number> {
  await using nats = await connectNats({ servers: broker.url });
  return (await (await jetstreamManager(nats)).streams.info(`${mesh}-tasks`)).state.bytes;
}

test("the cost of an effect outlives the host that has paid it", async () => {
  await using mesh = await join();
  await using model = await centModel(mesh);
  const paid = gate();
  const host = (then: (signal: AbortSignal) => unknown) =>
    mesh.host(
      Packer,
      {
        async pack(_, context) {
          await context.effect(["size"], () => model.ask());
          paid.open();
          await then(context.signal);
        },
      },
      { drainTimeout: 10 },
    );
  const first = await host(fired);
  await mesh.publish(Orders, lamp, { id: "o" });
  await paid.opened;
  expect((await explain(mesh, "o")).request!.costUsd).toBe(0.01);
  await first.drain();
  await host(() => model.ask());
  await completed(mesh, 1);
  expect((await explain(mesh, "o")).request!.costUsd).toBe(0.02);
});

test("a retried dead letter keeps its cost, and says that it has failed before", async () => {
  await using mesh = await join();
  await using model = await centModel(mesh);
  await mesh.host(Packer, {
    async pack() {
      await model.ask();
      if (model.server.count < 3) throw new MeshError("INVALID_OUTPUT", "No box fits.");
    },
  });
  await mesh.publish(Orders, lamp, { id: "o" });
  for (const _ of upTo(2)) {
    await expect.poll(() => mesh.tasks.list({ state: "failed" })).toHaveLength(1);
    await mesh.tasks.deadLetters.retry((await mesh.tasks.deadLetters.list())[0]!.id);
  }
  await completed(mesh, 1);
  expect((await explain(mesh, "o")).request!.steps[1]).toMatchObject({
    costUsd: 0.03,
    notes: ["retried after 2 dead letters (INVALID_OUTPUT)"],
  });
});

test("each event of a group leads to its task, also in its trace", async () => {
  await using mesh = await join({ traces: { sample: 1 } });
  for (const item of ["a", "b", "c"]) await mesh.publish(Packed, { ...lamp, item }, { id: item });
  const on = {
    topic: Packed,
    from: "all",
    gather: { quiet: "1m", atMost: "2m", events: 3 },
  } as const;
  const [began, release] = [gate(), gate()];
  await mesh.host(agent("van", { capabilities: { load: { on } } }), {
    load: () => (began.open(), release.opened),
  });
  await began.opened;
  expect(outline(await explain(mesh, "b"))).toEqual(["packed", " van.load unfinished"]);
  release.open();
  await completed(mesh, 1);
  const told = await explain(mesh, "c");
  expect(told.request!.steps[1]!.input).toMatchObject([
    { item: "a" },
    { item: "b" },
    { item: "c" },
  ]);
  expect(told.missing.join()).toContain("count once and in full");
  expect((await mesh.tasks.search({ text: "c" })).tasks).toHaveLength(1);
  const traces = await Array.fromAsync(await mesh.traces.list(), ({ id }) => mesh.traces.get(id));
  expect(traces.map((one) => one!.spans[1]?.name)).toEqual(
    upTo(3).map(() => "invoke_agent van.load"),
  );
});

test("a request continues through a command", async () => {
  await using mesh = await join();
  const Shelf = entity("shelf", {
    partitions: 1,
    state: z.number(),
    initial: () => 0,
    events: {},
    fold: {},
    commands: { take: { input: schema, output: z.void() } },
  });
  await mesh.host(Shelf, { take: (order) => mesh.publish(Packed, order) });
  await mesh.host(Packer, {
    pack: async (order, { id }) => void (await mesh.get(Shelf, "s1").take.send(order, { id })),
  });
  await mesh.host(Courier, { ship() {} });
  await mesh.publish(Orders, lamp, { id: "o" });
  await completed(mesh, 2);
  for (const id of ["o", "packed#1"]) {
    const told = await explain(mesh, id);
    expect(outline(told).slice(2)).toEqual([
      "  shelf.take",
      "   packed",
      "    courier.ship completed",
    ]);
    expect(told.request!.steps[2]!.input).toEqual([{ key: "s1", input: lamp }]);
  }
});

test("a large tree is folded, and has only its own events", async () => {
  await using mesh = await join();
  await mesh.host(Packer, {
    pack({ item }, context) {
      for (const n of upTo(40)) context.emit(Packed, { shop: `s${n}`, item });
    },
  });
  await mesh.host(Courier, { ship() {} });
  await Promise.all(
    ["x", "y", "z"].map((id) => mesh.publish(Orders, { shop: id, item: id }, { id })),
  );
  await completed(mesh, 123);
  const { stdout } = await plexus(["why", "y", "--server", broker.url, "--mesh", mesh.mesh]);
  expect(stdout).toMatch(/41 tasks[^]*└ packer.pack[^]*courier.ship; 40 completed/);
});

test("a rewind adds a task, and expired tasks still lead to the first event", async () => {
  await using mesh = await join();
  await hostChain(mesh);
  await mesh.publish(Orders, lamp, { id: "o" });
  await completed(mesh, 2);
  await mesh.topics.rewind(Packed, "courier.ship", "all");
  await completed(mesh, 3);
  expect(outline(await explain(mesh, "o"))).toEqual([...CHAIN, CHAIN[3]]);
  await mesh.prune({ results: "1s" });
  await expect.poll(() => mesh.tasks.list()).toEqual([]);
  const told = await explain(mesh, "packed#1");
  expect(outline(told).slice(0, 3)).toEqual(["orders.north", " packer.pack expired", "  packed"]);
  expect(outline(await explain(mesh, "o"))).toEqual(outline(told));
  const { events } = await mesh.tasks.search({ text: "north" });
  expect(events).toMatchObject([{ topic: "packed" }, { id: "o" }]);
  expect(outline(await explain(mesh, "north"))).toEqual(outline(told));
  await expect(explain(mesh, "packed#9")).rejects.toMatchObject({ code: "NO_TASK" });
});

test("a role sees its part of a request, and is told of the rest", async () => {
  const Staff = role("staff", { hosts: [Packer, Courier], publishes: [Orders, Packed] });
  const roles = [
    Staff,
    consoleRole("all", [Staff]),
    role("some", { reads: [Courier], subscribes: [Packed] }),
  ];
  await using secured = await startSecured(roles, { protection: "confidential", log: silent });
  const staff = await secured.join("staff", "staff");
  const shipped = await hostChain(staff);
  const external = { source: "shop", id: "ann@example.com" };
  await staff.publish(Orders, lamp, { id: "o", external });
  await completed(staff, 2);
  const all = await secured.join("all", "all");
  expect(outline(await explain(all, "o"))).toEqual(CHAIN);
  expect((await explain(all, external.id)).request?.steps[0]?.eventId).toBe(external.id);
  expect((await all.tasks.search({ text: external.id })).tasks).toHaveLength(1);
  expect((await all.tasks.search({ text: "north" })).tasks).toHaveLength(2);
  const told = await explain(await secured.join("some", "some"), shipped[0]!);
  expect(outline(told)).toEqual(["packer.pack unreadable", " packed", "  courier.ship completed"]);
  expect(told.missing.join()).toMatch(/reads: \[packer][^]*orders.{shop} cannot be read/);
});

test("neither an explanation nor a search downloads other events or results", async () => {
  await using mesh = await join();
  const shipped = await hostChain(mesh);
  await mesh.publish(Orders, lamp);
  await completed(mesh, 2);
  await mesh.host(Printer, { label: (text) => text });
  const item = "x".repeat(50_000);
  for (const n of upTo(20)) {
    await mesh.publish(Orders, { shop: `s${n}`, item });
    await mesh.submit(Printer, "label", item);
  }
  await mesh.submit(Printer, "label", "", { key: "north" });
  await completed(mesh, 63);
  // A search reads the queue, where a task stays until its host's late acknowledgement.
  await expect.poll(() => queuedBytes(mesh)).toBeLessThan(item.length * 2);
  await using reader = await join({ mesh: mesh.mesh });
  const before = await sent();
  expect(outline(await explain(reader, shipped[0]!))).toEqual(CHAIN);
  expect((await reader.tasks.search({ text: "north" })).tasks).toHaveLength(3);
  expect((await sent()) - before).toBeLessThan(500_000); // each of the three streams has 1 MB
});

test("a key does not hide another key's event with that id", async () => {
  await using mesh = await join();
  await mesh.host(Packer, { pack() {} });
  await mesh.publish(Orders, { shop: "n-7", item: "rug" }, { id: "n-6" });
  for (const id of ["n-7", "n-8"]) await mesh.publish(Orders, lamp, { id });
  await completed(mesh, 3);
  const { tasks, events } = await mesh.tasks.search({ text: "n-7" });
  expect(new Set(tasks.map(({ handles }) => handles?.id))).toEqual(new Set(["n-6", "n-7"]));
  expect(events).toBeUndefined();
});

test.each([false, true])(
  "a request's cost has the model calls outside its tasks (isolated: %s)",
  async (isolated) => {
    await using mesh = await join({ isolated });
    await using model = await centModel(mesh);
    const ask = async () => void (await model.ask());
    const Till = entity("till", {
      partitions: 1,
      state: z.number(),
      initial: () => 0,
      events: {},
      fold: {},
      commands: { ring: { input: schema, output: z.void() } },
    });
    const graph = new StateGraph({ item: z.string() }, { name: "wrapping" })
      .addNode("wrap", async ({ item }) => {
        await mesh.submit(Printer, "label", item);
        return { item: await model.ask() };
      })
      .addEdge(START, "wrap")
      .addEdge("wrap", END)
      .compile();
    await hostGraph(mesh, graph);
    await mesh.host(Printer, { label: () => model.ask() });
    await mesh.host(Till, { ring: (order) => ask().then(() => mesh.publish(Packed, order)) });
    await mesh.host(Courier, { ship: ask });
    await mesh.subscribe(Packed, ask, { name: "audit" });
    await mesh.subscribe(Orders, ask, { name: "south", where: { shop: "south" } });
    await mesh.host(Packer, {
      async pack(order, { id }) {
        await mesh.agents.invoke(Printer.name, "label", await model.ask());
        await mesh.get(Till, "t").ring(order, { id });
        await mesh.get(Till, "u").ring.send(order, { id });
        await remoteGraph(mesh, graph).invoke({ item: "box" }, { thread: id, id });
      },
    });
    for (const id of ["o", "p"]) await mesh.publish(Orders, lamp, { id });
    await completed(mesh, 8);
    await expect.poll(() => model.server.count).toBe(20);
    await expect
      .poll(async () => (await explain(mesh, "o")).request)
      .toMatchObject({ modelCalls: 10, costUsd: 0.1 });
    const { steps } = (await explain(mesh, "o")).request!;
    expect(steps.filter(({ kind }) => kind === "subscription")).toMatchObject([
      { name: "audit" },
      { name: "audit" },
    ]);
  },
);

test("a request's cost has the model calls of turns and followers, until it expires", async () => {
  await using mesh = await join();
  await using model = await centModel(mesh);
  await serve(mesh, assistant("clerk", {}), { llm: model.models });
  const diary = mesh.journal(journal("diary", { events: { packed: z.string() } }));
  await using _ = await diary.follow(async () => void (await model.ask()));
  await mesh.host(Packer, {
    async pack({ item }, { id }) {
      model.prepare();
      await conversation(mesh, "clerk", "c", { user: "ann" }).send(item, { id }).result;
      await diary.append("k", { type: "packed", data: item }, { id });
    },
  });
  for (const id of ["o", "p"]) await mesh.publish(Orders, lamp, { id });
  await completed(mesh, 2);
  const request = (id: string) => expect.poll(async () => (await explain(mesh, id)).request);
  for (const id of ["o", "p"]) await request(id).toMatchObject({ modelCalls: 2, costUsd: 0.02 });
  expect(model.server.count).toBe(4);

  const pruned = () => mesh.prune({ results: "1s" }).then(() => explain(mesh, "o"));
  await expect.poll(pruned).toMatchObject({ request: { modelCalls: 0 } });
});

const job = { input: z.string(), output: z.unknown(), durable: true } as const;
const Office = agent("office", { capabilities: { file: job, wrap: job } });
const Scale = agent("scale", { capabilities: { weigh: { input: schema, output: z.string() } } });

test.each([false, true])(
  "a request that begins with a task has the cost of all that it causes (isolated: %s)",
  async (isolated) => {
    await using mesh = await join({ isolated });
    await using model = await centModel(mesh);
    const ask = async () => void (await model.ask());
    const Till = entity("till", {
      partitions: 1,
      state: z.number(),
      initial: () => 0,
      events: {},
      fold: {},
      commands: { ring: { input: schema, output: z.void() } },
    });
    const graph = new StateGraph({ item: z.string() }, { name: "wrapping" })
      .addNode("wrap", async () => ({ item: await model.ask() }))
      .addEdge(START, "wrap")
      .addEdge("wrap", END)
      .compile();
    await hostGraph(mesh, graph);
    await serve(mesh, assistant("clerk", {}), { llm: model.models });
    await mesh.host(Printer, { label: () => model.ask() });
    await mesh.host(Till, { ring: ask });
    await mesh.host(Courier, { ship: ask });
    await mesh.host(Scale, {
      async weigh(order) {
        await (await mesh.submit(Printer, "label", "heavy")).result();
        await mesh.get(Till, "t").ring(order);
        await mesh.publish(Packed, order);
        return model.ask();
      },
    });
    const wrap = graphTask(mesh, graph);
    await mesh.host(Office, {
      wrap: (item, context) => wrap({ item }, context),
      async file(item, { id }) {
        await ask();
        await mesh.get(Scale).weigh(lamp); // four model calls
        await mesh.get(Till, "u").ring.send(lamp, { id });
        await (await mesh.submit(Office, "wrap", item)).result();
        model.prepare();
        await conversation(mesh, "clerk", id, { user: "ann" }).send(item, { id }).result;
      },
    });
    const ids: string[] = [];
    for (const item of ["box", "bag"]) {
      const task = await mesh.submit(Office, "file", item);
      await task.result();
      ids.push(task.id);
    }
    await expect.poll(() => model.server.count).toBe(16);
    for (const id of ids)
      await expect
        .poll(async () => (await explain(mesh, id)).request)
        .toMatchObject({ modelCalls: 8, costUsd: 0.08, isPartial: false });
  },
);

test("a request's heading says when its cost is only a part", async () => {
  await using mesh = await join();
  await using model = await centModel(mesh);
  const [paid, ending] = [gate(), gate()];
  await mesh.host(Scale, { weigh: () => model.ask() });
  await mesh.host(Office, {
    async file(_, context) {
      await context.effect("weigh", () => mesh.get(Scale).weigh(lamp));
      paid.open();
      await ending.opened;
    },
    wrap: () => model.ask().then(() => mesh.publish(Packed, lamp)),
  });
  const heading = async (id: string) => {
    const { stdout } = await plexus(["why", id, "--server", broker.url, "--mesh", mesh.mesh]);
    return /The whole request.* s, (.*)/.exec(stdout)?.[1];
  };
  const task = await mesh.submit(Office, "file", "box");
  await paid.opened;
  await expect.poll(() => heading(task.id)).toBe("at least $0.01");
  ending.open();
  await task.result();
  expect(await heading(task.id)).toBe("$0.01");

  await mesh.subscribe(Packed, () => {}, { name: "audit" });
  const subscribed = await mesh.submit(Office, "wrap", "box");
  await subscribed.result();
  expect(await heading(subscribed.id)).toBe("at least $0.01");
});

test("a dead letter's request says that the cost of its old calls has expired", async () => {
  await using mesh = await join();
  await using model = await centModel(mesh);
  await mesh.host(Scale, { weigh: () => model.ask() });
  const file = () =>
    mesh
      .get(Scale)
      .weigh(lamp)
      .then(() => Promise.reject(new Error("Full.")));
  const once = { ...job, durable: { retry: { attempts: 1 } } };
  const Archive = agent("archive", { capabilities: { file: once } });
  await mesh.host(Archive, { file });
  const { id } = await mesh.submit(Archive, "file", "box");
  await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(1);
  const pruned = () => mesh.prune({ results: "1s" }).then(() => explain(mesh, id));
  await expect.poll(pruned).toMatchObject({ request: { modelCalls: 0, isPartial: true } });
});

test("a role without tasks records its cost through the host of the listener or task", async () => {
  const roles = [
    role("packing", {
      hosts: [Packer, Printer],
      submits: [Printer],
      calls: [Scale],
      publishes: [Orders],
    }),
    role("weighing", { hosts: [Scale], models: true }),
    role("reading", { reads: [Packer, Printer], subscribes: [Orders] }),
  ];
  await using secured = await startSecured(roles, { protection: "confidential", log: silent });
  const [packing, weighing, reading] = [
    await secured.join("p", "packing"),
    await secured.join("w", "weighing"),
    await secured.join("r", "reading"),
  ];
  await using model = await centModel(weighing);
  await weighing.host(Scale, { weigh: () => model.ask() });
  await packing.host(Packer, { pack: (order) => packing.get(Scale).weigh(order) });
  await packing.publish(Orders, lamp, { id: "o" });
  await expect.poll(async () => (await explain(reading, "o")).request?.costUsd).toBe(0.01);
  await packing.host(Printer, { label: () => packing.get(Scale).weigh(lamp) });
  const task = await packing.submit(Printer, "label", "box");
  await task.result();
  await expect.poll(async () => (await explain(packing, task.id)).request?.costUsd).toBe(0.01);
  // `reads` does not cover the effects of an agent without a listener.
  expect((await explain(reading, task.id)).request).toMatchObject({ costUsd: 0, isPartial: true });
});

test.each([1, 200_000])(
  "a key also finds the error of an ended task, among outputs of %i bytes",
  async (size) => {
    await using mesh = await join();
    await mesh.host(Packer, { pack() {} });
    await mesh.host(Printer, {
      label(shop) {
        if (shop === "north") throw new MeshError("CANCELED", "Shop north has closed.");
        return "x".repeat(size);
      },
    });
    await mesh.publish(Orders, lamp);
    await mesh.submit(Printer, "label", "south", { key: "north" });
    await expect((await mesh.submit(Printer, "label", "north")).result()).rejects.toThrow("closed");
    await completed(mesh, 2);
    await using reader = await join({ mesh: mesh.mesh });
    const found = await reader.tasks.search({ text: "north" });
    expect(found.counts).toEqual({ completed: 2, canceled: 1 });
    expect(found.tasks).toEqual((await mesh.tasks.search()).tasks);
  },
);

test("an id that an event and a run share means the run if a graph is named", async () => {
  await using mesh = await join();
  const graph = new StateGraph({ item: z.string() }, { name: "wrap" })
    .addNode("fold", () => ({}))
    .addEdge(START, "fold")
    .addEdge("fold", END);
  await hostGraph(mesh, graph.compile());
  await mesh.publish(Orders, lamp, { id: "sale-9" });
  await remoteGraph(mesh, "wrap").invoke({ item: "lamp" }, { thread: "gift", id: "sale-9" });
  expect(await explain(mesh, "sale-9", { graph: "wrap" })).toMatchObject({ thread: "gift" });
  expect(await explain(mesh, "sale-9")).toMatchObject({ subject: "Event on orders.north" });
});
