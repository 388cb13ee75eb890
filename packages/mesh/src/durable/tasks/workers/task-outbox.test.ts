import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, role, topic, readLineage, currentWork, type Topic } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { END, START, StateGraph } from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { startLossyWay } from "../../../../../../test/support/lost-answer.ts";
import { gate, silent, upTo, useMeshes } from "../../../../../../test/support/mesh.ts";
import { startSecured } from "../../../../../../test/support/secured.ts";
import { storedValues } from "../../../../../../test/support/stored-events.ts";
import type { Mesh } from "../../../mesh.ts";
import type { TaskContext } from "../../../runtime/handler-context.ts";

const meshes = useMeshes();
const Notes = topic("notes", { schema: z.unknown(), durable: true });
const Counts = topic("counts", { schema: z.object({ n: z.number() }), durable: true });
const Brief = topic("brief", { schema: z.unknown(), durable: { dedupe: "1s" } });
const durable = { retry: { attempts: 2, first: 1, max: 1 } };
const work = { input: z.null(), output: z.string(), durable };
const WAITS_FOR_STORE = { attempt: 1, waitsFor: { code: "LIMIT_EXCEEDED" } };
const Clerk = agent("clerk", { capabilities: { work } });

type Handler = (context: TaskContext) => string | Promise<string>;

const host = (mesh: Mesh, handler: Handler, contract = Clerk) =>
  mesh.host(contract, { work: (_, context) => handler(context) });

async function run(mesh: Mesh, handler: Handler): Promise<string> {
  await host(mesh, handler);
  return (await mesh.submit(Clerk, "work", null)).result();
}

/** Makes a topic's stream refuse events, and returns the function that ends this. */
async function block(mesh: Mesh, contract: Topic): Promise<() => Promise<unknown>> {
  await storedValues(mesh, contract);
  const { streams } = await jetstreamManager(await meshes.nats());
  const name = await streams.find(`${meshes.name}.evt.${contract.name}`);
  await streams.update(name, { max_bytes: 1, discard: "new" });
  return () => streams.update(name, { max_bytes: -1 });
}

describe.for([
  ["a task", run],
  [
    "a direct call",
    (mesh: Mesh, handler: Handler) => host(mesh, handler).then(() => mesh.get(Clerk).work(null)),
  ],
] as const)("in %s", ([, execute]) => {
  test("emitted values are copied at the call, and stored in order before the result", async () => {
    const mesh = await meshes.join();
    const output = await execute(mesh, (context) => {
      const reused = { n: 0 };
      for (const n of upTo(20)) context.emit(Counts, Object.assign(reused, { n: n >> 1 }));
      return "done";
    });
    expect(output).toBe("done");
    expect(await storedValues(mesh, Counts)).toEqual(upTo(20).map((n) => ({ n: n >> 1 })));
  });

  test.for<[string, Handler]>([
    ["throws", () => Promise.reject(new MeshError("INVALID_INPUT", "no"))],
    ["returns invalid output", () => 7 as never],
    [
      "hides a repeated key",
      async (context) => {
        await context.effect(["a"], () => 1);
        await context.effect(["a"], () => 2).catch(() => undefined);
        return "done";
      },
    ],
  ])("nothing is published if the handler %s", async ([, rest]) => {
    const mesh = await meshes.join();
    const executing = execute(mesh, (context) => (context.emit(Notes, "a"), rest(context)));
    await expect(executing).rejects.toBeInstanceOf(MeshError);
    expect(await storedValues(mesh, Notes)).toEqual([]);
  });

  test("what cannot be published once throws at the call", async () => {
    const mesh = await meshes.join();
    const codes: unknown[] = [];
    const attempt = (emit: () => void) => {
      try {
        emit();
      } catch (error) {
        codes.push((error as MeshError).code);
      }
    };
    let ended!: TaskContext;
    await execute(mesh, async (context) => {
      // @ts-expect-error -- the value is typed by the topic
      attempt(() => context.emit(Counts, { n: "one" }));
      attempt(() => context.emit(topic("live", { schema: z.null() }), null));
      attempt(() => context.emit(Notes, "a", { id: "own" } as never));
      attempt(() => context.emit(Notes, new Uint8Array(9_000_000)));
      await context.effect(["a"], () => sleep(1).then(() => attempt(() => context.emit(Notes, 1))));
      context.emit(Notes, "kept");
      ended = context;
      return "done";
    });
    attempt(() => ended.emit(Notes, "late"));
    expect(codes).toEqual([
      "INVALID_INPUT",
      "INVALID_CONTRACT",
      "INVALID_INPUT",
      "MESSAGE_TOO_LARGE",
      "INVALID_INPUT",
      "CONFLICT",
    ]);
    expect(await storedValues(mesh, Notes)).toEqual(["kept"]);
  });
});

test("a listener's events precede those of the key's next event, and come from the attempt that succeeds", async () => {
  const mesh = await meshes.join();
  const Echo = agent("echo", { capabilities: { echo: { on: Counts, durable } } });
  await mesh.host(Echo, {
    echo({ n }, context) {
      for (const part of "xy") context.emit(Notes, `${n}${part}${context.attempt}`);
      if (n === 1 && context.attempt === 1) throw new Error("planned");
    },
  });
  for (const n of upTo(3)) await mesh.publish(Counts, { n }, { key: "one" });
  await expect
    .poll(() => storedValues(mesh, Notes), { timeout: 20_000 })
    .toEqual(["0x1", "0y1", "1x2", "1y2", "2x1", "2y1"]);
});

test("an event has its key, tenant, trace and chain as a published one has", async () => {
  const mesh = await meshes.join();
  const Json = topic("json", { schema: z.string(), subject: "out.json", durable: true });
  const seen: unknown[][] = [];
  const Reader = agent("reader", { capabilities: { note: { on: Notes } } });
  await mesh.host(Reader, {
    note(_, context) {
      const { tenant, lineage } = currentWork();
      const { cascade: _own, ...chain } = readLineage(lineage as Uint8Array);
      seen.push([context.event?.key, tenant, context.traceId, chain]);
    },
  });
  await host(mesh, async (context) => {
    await mesh.publish(Notes, "published", { key: "k" });
    context.emit(Notes, "emitted", { key: "k" });
    context.emit(Json, "plain");
    return context.traceId;
  });
  const task = await mesh.submit(Clerk, "work", null, { tenant: "acme" });
  const trace = await task.result();
  await expect.poll(() => seen.length, { timeout: 20_000 }).toBe(2);
  expect(seen[1]).toEqual(["k", "acme", trace, seen[0]![3]]);
  expect(await storedValues(mesh, Json)).toEqual(["plain"]);
  expect(await mesh.tasks.effects(task.id, "clerk")).toEqual([]);
});

test("a handler that emits nothing stores no record", async () => {
  await run(await meshes.join(), () => "done");
  const { streams } = await jetstreamManager(await meshes.nats());
  expect((await streams.info(`${meshes.name}-effects`)).state.last_seq).toBe(0);
});

test("a full topic postpones the task, and another host publishes the rest of a large outbox without the handler", async () => {
  const [mesh, other] = await Promise.all([meshes.join(), meshes.join()]);
  const unblock = await block(mesh, Notes);
  const [large, output] = ["e".repeat(600_000), "o".repeat(2_000_000)];
  let executions = 0;
  const handler: Handler = (context) => {
    context.emit(Counts, { n: ++executions });
    for (const value of [large, large, "last"]) context.emit(Notes, value);
    return output;
  };
  const first = await host(mesh, handler);
  const task = await mesh.submit(Clerk, "work", null);
  await expect.poll(() => task.status(), { timeout: 20_000 }).toMatchObject(WAITS_FOR_STORE);
  await first.drain();
  await Promise.all([unblock(), host(other, handler)]);
  expect((await task.result()) === output).toBe(true);
  expect(await storedValues(mesh, Counts)).toEqual([{ n: 1 }]);
  const lengths = (await storedValues(mesh, Notes)).map((one) => String(one).length);
  expect([executions, ...lengths]).toEqual([1, large.length, large.length, 4]);
});

test("a missing right makes a dead letter, whose retry repeats nothing although the role cannot read the topic", async () => {
  const rights = { hosts: [Clerk], publishes: [Brief] };
  const roles = [role("few", rights), role("more", { ...rights, publishes: [Brief, Notes] })];
  await using secured = await startSecured(roles, { log: silent });
  const admin = await secured.join("admin", "admin");
  const handler: Handler = (context) => {
    context.emit(Brief, "allowed");
    context.emit(Notes, "forbidden");
    return "done";
  };
  const first = await host(await secured.join("first", "few"), handler);
  const task = await admin.submit(Clerk, "work", null);
  await expect(task.result()).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await Promise.all([first.drain(), sleep(2_500)]);
  await host(await secured.join("second", "more"), handler);
  expect(await (await admin.tasks.deadLetters.retry(task.id)).result()).toBe("done");
  expect(await storedValues(admin, Brief)).toEqual(["allowed"]);
  expect(await storedValues(admin, Notes)).toEqual(["forbidden"]);
});

test("an unconfirmed event is found in the topic after its dedupe window", async () => {
  await using way = await startLossyWay(meshes.broker.url);
  const [mesh, reader] = await Promise.all([meshes.join({ servers: way.url }), meshes.join()]);
  await storedValues(mesh, Brief);
  await host(mesh, (context) => {
    way.loseAnswerTo(`${mesh.mesh}.evt.brief`);
    for (const value of "ab") context.emit(Brief, value + context.attempt);
    return "done";
  });
  const task = await reader.submit(Clerk, "work", null);
  await expect.poll(() => storedValues(reader, Brief), { timeout: 20_000 }).toEqual(["a1"]);
  await sleep(2_500);
  await way.reconnect();
  expect(await task.result()).toBe("done");
  expect(await storedValues(reader, Brief)).toEqual(["a1", "b1"]);
});

test("a search that takes longer than the dedupe window is not repeated for each event", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  await using mesh = await meshes.join({ servers: proxy.url });
  const nats = await meshes.nats();
  const { streams } = await jetstreamManager(nats);
  const [name, subject, others] = [meshes.name, `busy.${meshes.name}`, 150];
  await streams.add({ name, subjects: [subject], duplicate_window: 1e9 });
  for (const n of upTo(others)) nats.publish(subject, `${n}`);
  const Busy = topic("busy", { schema: z.number(), subject, stream: name });
  const unblock = await block(mesh, Notes);
  await host(mesh, (context) => {
    context.emit(Notes, "first");
    for (const n of upTo(50)) context.emit(Busy, n);
    return "done";
  });
  const task = await mesh.submit(Clerk, "work", null);
  await expect.poll(() => task.status(), { timeout: 20_000 }).toMatchObject(WAITS_FOR_STORE);
  await sleep(600);
  proxy.delay(2); // a search takes one round trip for each message, and so more than 600 ms
  const reads = nats.subscribe(`$JS.API.STREAM.MSG.GET.${name}`, { callback() {} });
  await unblock();
  await task.result();
  // On a slow machine, the window passes again between two events.
  expect(reads.getReceived() / others).toSatisfy((searches) => searches > 0.9 && searches < 25);
  expect((await streams.info(name)).state.messages).toBe(others + 50);
});

test("an attempt that has timed out publishes nothing when it returns later", async () => {
  const mesh = await meshes.join();
  const Timed = agent("clerk", { capabilities: { work: { ...work, timeout: 300 } } });
  const late = gate();
  await mesh.host(Timed, {
    async work(_, context) {
      context.emit(Notes, context.attempt);
      if (context.attempt === 1) await late.opened;
      return "done";
    },
  });
  await (await mesh.submit(Timed, "work", null)).result();
  late.open();
  await sleep(200);
  expect(await storedValues(mesh, Notes)).toEqual([2]);
});

test.for([
  ["before its handler has returned publishes nothing", 0],
  ["while it publishes goes on to the last event", 1_500],
] as const)("a task that is canceled %s", async ([, count]) => {
  const mesh = await meshes.join();
  const begun = gate();
  await mesh.subscribe(Notes, () => begun.open(), { from: "all" });
  const hosted = await host(mesh, async (context) => {
    for (const n of upTo(1_500)) context.emit(Notes, n);
    if (count > 0) return "done";
    begun.open();
    return sleep(60_000, "done", { signal: context.signal }).catch(() => "done");
  });
  const task = await mesh.submit(Clerk, "work", null);
  await begun.opened;
  await task.cancel();
  await hosted.drain();
  await expect.poll(() => storedValues(mesh, Notes), { timeout: 20_000 }).toEqual(upTo(count));
});

test("a timeout that passes while the events are published comes too late", async () => {
  const mesh = await meshes.join();
  const Timed = agent("clerk", { capabilities: { work: { ...work, timeout: 50 } } });
  let executions = 0;
  await mesh.host(Timed, {
    work(_, context) {
      executions++;
      for (const n of upTo(3_000)) context.emit(Notes, n);
      return "done";
    },
  });
  expect(await (await mesh.submit(Timed, "work", null)).result()).toBe("done");
  expect([executions, await storedValues(mesh, Notes)]).toEqual([1, upTo(3_000)]);
});

test("a node of a graph that runs in the handler may not emit", async () => {
  const mesh = await meshes.join();
  const running = run(mesh, async (context) => {
    const graph = new StateGraph({ n: z.number() })
      .addNode("note", () => (context.emit(Notes, "a"), {}))
      .addEdge(START, "note")
      .addEdge("note", END);
    await graph.compile().invoke({ n: 1 });
    return "done";
  });
  await expect(running).rejects.toThrow("inside an effect or a node");
});

test("a key's next task, after the first one's result has expired, has events of its own", async () => {
  const mesh = await meshes.join({ tasks: { results: "1s" } });
  let executions = 0;
  await host(mesh, (context) => (context.emit(Notes, ++executions), "done"));
  const submit = async () => (await mesh.submit(Clerk, "work", null, { key: "daily" })).result();
  await submit();
  await sleep(2_500);
  await submit();
  expect(await storedValues(mesh, Notes)).toEqual([1, 2]);
});

test("the record of a task about a person is encrypted", async () => {
  const mesh = await meshes.join();
  const Personal = agent("clerk", { forgettable: true, capabilities: { work } });
  await host(mesh, (context) => (context.emit(Notes, "secret"), "secret"), Personal);
  expect(await (await mesh.submit(Personal, "work", null, { about: "ada" })).result()).toBe(
    "secret",
  );
  const { streams } = await jetstreamManager(await meshes.nats());
  const subject = `${meshes.name}.effect.>`;
  const record = await streams.getMessage(`${meshes.name}-effects`, { last_by_subj: subject });
  expect(record!.string()).toContain("emitted");
  expect(record!.string()).not.toContain("secret");
  expect(await storedValues(mesh, Notes)).toEqual(["secret"]);
});

test("an id that is made of the handler's id and a number swallows no emitted event", async () => {
  const mesh = await meshes.join();
  await mesh.host(agent("scribe", { capabilities: { note: { on: Counts } } }), {
    async note(_, context) {
      await mesh.publish(Notes, "begun", { id: `${context.id}:0` });
      context.emit(Notes, "ended");
    },
  });
  await mesh.publish(Counts, { n: 1 });
  await expect.poll(() => storedValues(mesh, Notes)).toEqual(["begun", "ended"]);
});

test.for([
  [{ calls: 3 }, "completed", ["free", "a", "b"]],
  [{ calls: 2 }, "failed", []],
  [{ hops: 0 }, "failed", []],
] as const)("the budget %o admits all events or none", async ([budget, state, values]) => {
  const mesh = await meshes.join();
  await host(mesh, async (context) => {
    if ("calls" in budget) await mesh.publish(Brief, "uses a call");
    for (const text of ["free", "a", "b"]) context.emit(Notes, text, { detached: text === "free" });
    return "done";
  });
  await Promise.allSettled([mesh.get(Clerk).work(null, { budget })]);
  const task = await mesh.submit(Clerk, "work", null, { budget });
  await Promise.allSettled([task.result()]);
  expect(await task.status()).toMatchObject({ state });
  expect(await storedValues(mesh, Notes)).toEqual([...values, ...values]);
});

test("a budget that has admitted an outbox does not refuse its rest in a later execution", async () => {
  const mesh = await meshes.join();
  const unblock = await block(mesh, Counts);
  await host(mesh, (context) => (context.emit(Notes, "a"), context.emit(Counts, { n: 1 }), "done"));
  const task = await mesh.submit(Clerk, "work", null, { budget: { calls: 2, time: "4s" } });
  await sleep(4_000);
  await expect.poll(() => task.status()).toMatchObject(WAITS_FOR_STORE);
  await unblock();
  expect(await task.result()).toBe("done");
  expect(await storedValues(mesh, Counts)).toEqual([{ n: 1 }]);
});
