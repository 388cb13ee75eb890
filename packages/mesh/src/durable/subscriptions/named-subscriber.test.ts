import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, topic } from "@plexus/core";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { fired, gate, silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { scaled } from "../../../../../test/support/time.ts";
import { drainLimits } from "../../base/drain-limits.ts";
import type { Mesh } from "../../mesh.ts";
import type { NamedEventContext } from "../../messaging/topics/stored-event.ts";
import { sessionOf } from "../../session-of.ts";
import { PINNED } from "../../transport/tasks/task-lane.ts";
import { EffectSweep } from "../tasks/values/effect-sweep.ts";

const meshes = useMeshes();
const Numbers = topic("numbers", { schema: z.number(), durable: true });
const Spread = topic("spread", { schema: z.number(), durable: { partitions: 12 }, key: String });
const retry = { first: 1, max: 5 };
const later = (retryAfterMs: number) =>
  new MeshError("RATE_LIMITED", "Later.", { retryable: true, details: { retryAfterMs } });

async function letters(mesh: Mesh, count: number) {
  const { deadLetters } = mesh.tasks;
  await expect.poll(() => deadLetters.list()).toHaveLength(count);
  return Promise.all((await deadLetters.list()).map(({ id }) => deadLetters.get(id)));
}

/** Sweeps as if all records were old, and returns how many remain. */
async function sweep(mesh: Mesh): Promise<number> {
  const { js, store, runtime } = sessionOf(mesh).tasks.services(undefined);
  await new EffectSweep(js, store.effects, runtime).run(1);
  return (await js.info(store.effects)).state.messages;
}

describe("effects", () => {
  test("run once for each subscription, also large ones, and anew after a rewind or a removal", async () => {
    const mesh = await meshes.join();
    const got: string[] = [];
    let runs = 0;
    const handler = async (_: number, context: NamedEventContext) => {
      const text = await context.effect("draft", () => String(++runs).padEnd(1_200_000));
      if (context.deliveries === 1) throw new Error("once more");
      got.push(text.trim());
    };
    await mesh.publish(Numbers, 1);
    const first = await mesh.subscribe(Numbers, handler, { name: "a", from: "all", retry });
    await expect.poll(() => got).toEqual(["1"]);
    await mesh.subscribe(Numbers, handler, { name: "b", from: "all", retry });
    await expect.poll(() => got).toEqual(["1", "2"]);
    sessionOf(mesh).topics.connectionRestored(); // from now on, members skip the events that they have finished
    await mesh.topics.rewind(Numbers, "a", "all");
    await expect.poll(() => got).toEqual(["1", "2", "3"]);
    await first.unsubscribe();
    await mesh.topics.remove(Numbers, "a");
    await mesh.subscribe(Numbers, handler, { name: "a", from: "all", retry });
    await expect.poll(() => got).toEqual(["1", "2", "3", "4"]);
  });

  test("that are nested in parallel branches keep their keys when another member continues", async () => {
    const mesh = await meshes.join();
    const keys: string[][] = [[], [], []];
    const member = (finish: () => unknown) => (_: number, context: NamedEventContext) => {
      const charge = (item: number) =>
        context.effect("charge", (key) => keys[item]!.push(key) && finish());
      return Promise.all(
        upTo(3).map((item) => context.effect(["order", item], () => charge(item))),
      );
    };
    const hanging = member(() => gate().opened);
    const first = await meshes.join();
    await first.subscribe(Numbers, hanging, { name: "a", drainTimeout: 1 });
    await mesh.publish(Numbers, 1);
    await expect.poll(() => keys.flat()).toHaveLength(3);
    await first.close();
    await mesh.subscribe(Numbers, member(String), { name: "a" });
    await expect.poll(() => keys).toEqual(keys.map(([key]) => [key, key]));
  });

  test("are kept while the event is open or a dead letter, and no longer", async () => {
    const mesh = await meshes.join();
    const [recorded, fail] = [gate(), gate()];
    const handler = async (_: number, context: NamedEventContext) => {
      await context.effect("one", () => 1);
      recorded.open();
      await fail.opened;
      throw new Error("no");
    };
    const member = await mesh.subscribe(Numbers, handler, { name: "a", maxDeliveries: 1 });
    await mesh.publish(Numbers, 1);
    await recorded.opened;
    expect(await mesh.tasks.list()).toEqual([]);
    const whileOpen = await sweep(mesh);
    fail.open();
    const [letter] = await letters(mesh, 1);
    await member.unsubscribe();
    expect([whileOpen, await sweep(mesh)]).toEqual([1, 1]);
    await mesh.tasks.deadLetters.discard(letter!.id);
    await expect.poll(() => sweep(mesh)).toBe(0);
  });

  test("cost a handler without them no request and no stream", async () => {
    const [mesh, nats] = [await meshes.join(), await meshes.nats()];
    await Promise.all(upTo(200).map((n) => mesh.publish(Numbers, n)));
    const requests = nats.subscribe("$JS.API.>", { callback: () => undefined });
    await nats.flush();
    const member = await mesh.subscribe(Numbers, () => undefined, { name: "a", from: "all" });
    await expect.poll(() => member.received).toBe(200);
    const names = await (await jetstreamManager(nats)).streams.names().next();
    expect(names).not.toContain(`${meshes.name}-effects`);
    expect(requests.getReceived()).toBeLessThan(100);
  });

  test("that run at a drain end there, and the next member goes on after them", async () => {
    vi.spyOn(drainLimits(undefined), "workMs", "get").mockReturnValue(1_000);
    const mesh = await meshes.join();
    const [steps, slow] = [[] as string[], gate()];
    const handler = (member: string) => async (n: number, context: NamedEventContext) => {
      // The drain cancels this handler when its first limit has passed.
      if (n === 2) return member === "old" && fired(context.signal).then(() => slow.open());
      await context.effect("slow", () => (steps.push(`slow ${member}`), slow.opened));
      return context.effect("next", () => steps.push(`next ${member}`));
    };
    const options = { name: "a", maxDeliveries: 1 };
    const old = await mesh.subscribe(Spread, handler("old"), options);
    await Promise.all([1, 2].map((n) => mesh.publish(Spread, n)));
    await expect.poll(() => [old.received, steps.length]).toEqual([2, 1]);
    await old.unsubscribe();
    vi.restoreAllMocks();
    await mesh.subscribe(Spread, handler("new"), options);
    await expect.poll(() => steps).toEqual(["slow old", "next new"]);
  });
});

describe("a postponed event", () => {
  test("uses no delivery, and its handler's own failures still count", async () => {
    const mesh = await meshes.join();
    const seen: number[] = [];
    const handler = (_: number, { deliveries }: NamedEventContext) => {
      throw seen.push(deliveries) % 3 ? later(1) : new Error("mine");
    };
    await mesh.subscribe(Numbers, handler, { name: "a", maxDeliveries: 2, retry });
    await mesh.publish(Numbers, 1);
    const [letter] = await letters(mesh, 1);
    expect(seen).toEqual([1, 1, 1, 2, 2, 2]);
    expect(letter!.history.map(({ postponed }) => postponed)).toEqual([2, undefined, 2, undefined]);
  });

  test("says why it waits, frees its slot, and gives way to a rewind", async () => {
    const [mesh, operator] = [await meshes.join(), await meshes.join()];
    const got: number[] = [];
    const handler = (n: number) => {
      if (got.push(n) === 2) throw later(3_600_000);
    };
    await mesh.subscribe(Spread, handler, { name: "a", concurrency: 1, ackWait: scaled(2_000) });
    for (const n of [0, 1]) await mesh.publish(Spread, n, { key: "1" });
    await expect
      .poll(() => operator.topics.stuck(Spread, "a"))
      .toMatchObject([{ state: "postponed", reason: { code: "RATE_LIMITED", message: "Later." } }]);
    await mesh.publish(Spread, 2);
    await expect.poll(() => got).toEqual([0, 1, 2]);
    await operator.topics.rewind(Spread, "a", "all");
    await expect.poll(() => got.slice(3).toSorted((a, b) => a - b)).toEqual([0, 1, 2]);
  });
});

describe("a dead letter", () => {
  test("is retried by its own subscription, with its effects, until it succeeds", async () => {
    const mesh = await meshes.join();
    const seen: string[] = [];
    let paid = 0;
    const handler = async (n: number, context: NamedEventContext) => {
      await context.effect("pay", () => paid++);
      if (seen.push(`${n} ${context.eventId}`) < 3) throw new Error("not yet");
    };
    const options = { name: "a", maxDeliveries: 1 };
    const first = await mesh.subscribe(Numbers, handler, options);
    const other = await mesh.subscribe(Numbers, () => undefined, { name: "b" });
    await mesh.publish(Numbers, 7, { id: "seven" });
    const [letter] = await letters(mesh, 1);
    expect(letter).toMatchObject({ input: 7, event: { topic: "numbers", subscription: "a" } });
    await expect((await mesh.tasks.deadLetters.retry(letter!.id)).result()).rejects.toThrow(
      "not yet",
    );
    await first.unsubscribe();
    await (await jetstreamManager(await meshes.nats())).streams.purge(`${meshes.name}-evt-numbers`);
    const task = await mesh.tasks.deadLetters.retry(letter!.id);
    await mesh.subscribe(Numbers, handler, options);
    await task.result();
    expect([seen, paid, other.received]).toEqual([upTo(3).map(() => "7 seven"), 1, 1]);
    await letters(mesh, 0);
  });

  test("is retried while a host that takes its event over pins the records again", async () => {
    const [mesh, nats] = [await meshes.join(), await meshes.nats()];
    const handler = vi.fn<() => void>().mockImplementationOnce(() => {
      throw new Error("not yet");
    });
    await mesh.subscribe(Numbers, handler, { name: "a", maxDeliveries: 1 });
    await mesh.publish(Numbers, 7);
    const { id, agent: owner, capability } = (await letters(mesh, 1))[0]!;
    const { subjects } = sessionOf(mesh).tasks.services(undefined).runtime;
    // The retry copies the letter aside after it has looked at the queue.
    nats.subscribe(`${subjects.dead(owner, capability, id)}.*`, {
      callback: () => nats.publish(subjects.task(owner, capability, PINNED, "p0", id)),
    });
    await nats.flush();
    await (await mesh.tasks.deadLetters.retry(id)).result();
    expect(handler).toHaveBeenCalledTimes(2);
  });

  test("is made at once of what does not parse, also in another program's stream, and can be corrected", async () => {
    const [mesh, nats] = [await meshes.join(), await meshes.nats()];
    const manager = await jetstreamManager(nats);
    await manager.streams.add({ name: "METER", subjects: ["meter"] });
    const Meter = topic("meter", { schema: z.number(), subject: "meter", stream: "METER" });
    const got: number[] = [];
    await mesh.subscribe(Meter, (n) => void got.push(n), {
      name: "a",
      retry: { first: "1h", max: "1h" },
    });
    const garbage = "{".padEnd(nats.info!.max_payload - 100, "?");
    for (const text of [garbage, '"two"', "3"]) await nats.request("meter", text);
    await expect.poll(() => got).toEqual([3]);
    const [broken, refused] = await letters(mesh, 2);
    expect([broken!.reason, broken!.readable]).toEqual(["BAD_MESSAGE", false]);
    expect(Buffer.from(garbage).equals(broken!.data)).toBe(true);
    expect(refused).toMatchObject({ reason: "INVALID_INPUT", input: "two", attempts: 1 });
    await mesh.tasks.deadLetters.retry(broken!.id, { input: 1 });
    await expect.poll(() => got).toEqual([3, 1]);
  });
});

test("an event that only the next deploy's schema accepts waits for that deploy, in order", async () => {
  const mesh = await meshes.join();
  const Wider = topic("numbers", { schema: z.number().nullable(), durable: true });
  const got: unknown[] = [];
  const options = { name: "a", maxDeliveries: 1_000 };
  const old = await mesh.subscribe(Numbers, (n) => void got.push(n), options);
  for (const n of [null, 2]) await mesh.publish(Wider, n);
  await expect
    .poll(() => mesh.topics.stuck(Numbers, "a"))
    .toMatchObject([{ reason: { code: "INVALID_INPUT" } }]);
  await old.unsubscribe();
  await mesh.subscribe(Wider, (n) => void got.push(n), options);
  await expect.poll(() => got).toEqual([null, 2]);
});

describe("a member with few slots", () => {
  test("leaves to the others what it cannot start, which uses no delivery", async () => {
    const mesh = await meshes.join();
    const [end, got] = [gate(), new Set<number>()];
    const handler = (n: number, { deliveries }: NamedEventContext) => (
      deliveries === 1 && got.add(n),
      end.opened
    );
    const options = { name: "a", concurrency: 2 };
    const members = [await mesh.subscribe(Spread, handler, options)];
    const { consumers } = await jetstreamManager(await meshes.nats());
    const pulled = async () =>
      (await consumers.list(`${meshes.name}-evt-spread`).next()).filter((one) => one.num_waiting)
        .length;
    await expect.poll(pulled).toBe(12);
    await Promise.all(upTo(60).map((n) => mesh.publish(Spread, n)));
    for (const _ of upTo(3)) members.push(await mesh.subscribe(Spread, handler, options));
    await expect.poll(() => members.map(({ received }) => received)).toEqual([2, 2, 2, 2]);
    await expect.poll(pulled).toBe(0);
    end.open();
    await expect.poll(() => got.size).toBe(60);
  });

  test("serves each partition in turn", async () => {
    const mesh = await meshes.join();
    await Promise.all(upTo(1_200).map((n) => mesh.publish(Spread, n)));
    const served: number[] = [];
    const handler = (_: number, { partition }: NamedEventContext) =>
      new Promise((resolve) => setTimeout(resolve, 30, served.push(partition)));
    await mesh.subscribe(Spread, handler, { name: "a", from: "all", concurrency: 1 });
    await expect.poll(() => new Set(served).size, { timeout: 30_000 }).toBe(12);
    expect(served.length).toBeLessThan(200);
  });
});

test("a subscriber serves probes, starts although its port is taken, and leaves the port to a host", async () => {
  const taken = createServer().listen(0, "127.0.0.1");
  await once(taken, "listening");
  const http = { port: (taken.address() as AddressInfo).port };
  const get = (path: string) => fetch(`http://127.0.0.1:${http.port}/${path}`);
  const warn = vi.fn<() => void>();
  const early = await meshes.join({
    http,
    log: { ...silent, child: () => ({ ...silent, warn }), warn },
  });
  await early.subscribe(Numbers, () => undefined, { name: "a" });
  await expect
    .poll(() => warn)
    .toHaveBeenCalledWith(expect.anything(), expect.stringContaining("no probes"));
  await Promise.all([early.close(), once(taken.close(), "close")]);

  const member = await (
    await meshes.join({ http })
  ).subscribe(Numbers, () => undefined, { name: "a" });
  await expect.poll(async () => (await get("readyz")).status).toBe(200);
  expect(await (await get("metrics")).text()).toContain("plexus_events_received_total");
  await member.unsubscribe();
  expect((await get("readyz")).status).toBe(503);
  const Echo = agent("echo", { capabilities: { say: { input: z.void(), output: z.void() } } });
  await (await meshes.join({ http })).host(Echo, { say() {} });
  await expect.poll(async () => (await get("readyz")).status).toBe(200);
});

test("a program that subscribes and then serves its own probes keeps its port", async () => {
  await using own = createServer().listen(0, "127.0.0.1");
  await once(own, "listening");
  const { port } = own.address() as AddressInfo;
  await once(own.close(), "close");
  const mesh = await meshes.join({ http: { port } });
  await mesh.subscribe(Numbers, () => undefined);
  await once(own.listen(port, "127.0.0.1"), "listening");
  expect(own.listening).toBe(true);
});
