// Each test follows a way in which a program gets the result that was the default before 0.7.0.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, entity, topic } from "@plexus/core";
import { createApiKey, startGateway } from "@plexus/gateway";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph } from "@plexus/workflow";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { gate, inTurn, useMeshes } from "../support/mesh.ts";
import { Letters, hostSorter } from "./programs/sorter.ts";

const meshes = useMeshes();
const Rentals = topic("rentals.{car}", { schema: z.object({ car: z.string() }), durable: true });
const fuelings = (schema: z.ZodType) => topic("fuelings", { schema, durable: true });
const on = { topic: Rentals, from: "all" } as const;
const job = { input: z.string(), output: z.void() };
const Till = agent("till", { capabilities: { debit: job } });
const NO_WAIT = { wait: 0, first: "10ms" } as const;

const rent = (mesh: Mesh, ...cars: string[]) =>
  inTurn(cars, (car) => mesh.publish(Rentals, { car }));
const letters = (mesh: Mesh) => mesh.tasks.deadLetters.list();
const down = () => Object.assign(new Error("The service is down."), { status: 503 });
const asOwn = ({ code, message, details }: MeshError): never => {
  throw new MeshError(code, message, { details });
};

describe("wait: 0", () => {
  test("lets a subscription pass an address that is gone", async () => {
    const [mesh, sent] = [await meshes.join(), [] as string[]];
    await rent(mesh, "scrapped", "van");
    const forward = ({ car }: { car: string }) => {
      if (car === "scrapped") throw Object.assign(new Error("No host."), { code: "ENOTFOUND" });
      sent.push(car);
    };
    const retry = { ...NO_WAIT, max: "10ms" } as const;
    await mesh.subscribe(Rentals, forward, { name: "hooks", from: "all", retry });
    await expect.poll(() => letters(mesh)).toHaveLength(1);
    await expect.poll(() => sent).toEqual(["van"]);
  });

  test("frees the place of a flow", async () => {
    const [mesh, seen] = [await meshes.join(), [] as string[]];
    const locate = { on, durable: { flow: { concurrency: 1 }, retry: NO_WAIT } };
    await mesh.host(agent("tracker", { capabilities: { locate } }), {
      locate({ car }) {
        if (car === "scrapped") throw down();
        seen.push(car);
      },
    });
    await rent(mesh, "scrapped", "van");
    await expect.poll(() => letters(mesh)).toHaveLength(1);
    await expect.poll(() => seen).toEqual(["van"]);
  });

  test("makes a call that has failed in its callee only once", async () => {
    const mesh = await meshes.join();
    let debits = 0;
    await mesh.host(Till, { debit: () => (debits++, Promise.reject(down())) });
    const bill = { on, durable: { retry: NO_WAIT } };
    await mesh.host(agent("desk", { capabilities: { bill } }), {
      bill: ({ car }, context) => context.effect(["debit"], () => mesh.get(Till).debit(car)),
    });
    await rent(mesh, "van");
    await expect.poll(() => letters(mesh)).toHaveLength(1);
    expect(debits).toBe(1);
  });

  test("runs the last attempt, with its fallback, only once", async () => {
    const [mesh, steps] = [await meshes.join(), [] as string[]];
    const unlock = { on, durable: { retry: NO_WAIT } };
    await mesh.host(agent("desk", { capabilities: { unlock } }), {
      unlock(_, { attempt }) {
        if (steps.includes("refunded")) return void steps.push("unlocked");
        if (attempt === 5) steps.push("refunded");
        throw down();
      },
    });
    await rent(mesh, "van");
    await expect.poll(() => letters(mesh)).toHaveLength(1);
    expect(steps).toEqual(["refunded"]);
  });
});

test("a node with one stated attempt lets a scheduled run compensate at once", async () => {
  const [mesh, steps] = [await meshes.join(), [] as string[]];
  const debit = () => (steps.push("debit"), Promise.reject(down()));
  const graph = new StateGraph({ car: z.string() }, { name: "rental" })
    .addNode("hold", () => ({ car: "van" }), { compensate: () => void steps.push("release") })
    .addNode("debit", debit, { retry: { attempts: 1 } })
    .addEdge(START, "hold")
    .addEdge("hold", "debit")
    .addEdge("debit", END);
  await hostGraph(mesh, graph.compile());
  await mesh.schedules.set("rental", { at: "2199-01-01T00:00:00Z", graph: "rental", input: {} });
  await mesh.schedules.trigger("rental");
  await expect.poll(() => steps).toEqual(["debit", "release"]);
});

test("a call that ends by its timeout, and not by a signal, is made once", async () => {
  const mesh = await meshes.join();
  let debits = 0;
  await mesh.host(Till, { debit: () => (debits++, sleep(1_500)) });
  const Desk = agent("desk", { capabilities: { bill: { ...job, durable: true } } });
  await mesh.host(Desk, { bill: (car) => mesh.get(Till).debit(car, { timeout: "1s" }) });
  const task = await mesh.submit(Desk, "bill", "van");
  await expect(task.result()).rejects.toMatchObject({ code: "TIMEOUT" });
  expect(debits).toBe(1);
});

describe("an error that the handler throws anew", () => {
  test("cancels a parent, with the details of its child", async () => {
    const [mesh, began, release] = [await meshes.join(), gate(), gate()];
    const wash = { ...job, durable: { flow: { by: ".", singleton: "skip" } } } as const;
    const Yard = agent("yard", { capabilities: { wash, check: { ...job, durable: true } } });
    await mesh.host(Yard, {
      wash: () => (began.open(), release.opened),
      check: async (car) => (await mesh.submit(Yard, "wash", car)).result().catch(asOwn),
    });
    await mesh.submit(Yard, "wash", "van");
    await began.opened;
    const error = await (await mesh.submit(Yard, "check", "van")).result().catch((one) => one);
    release.open();
    expect(error).toMatchObject({ code: "CANCELED", details: { flow: "singleton" } });
    expect(await letters(mesh)).toEqual([]);
  });

  test("refuses a stored command without a dead letter", async () => {
    const mesh = await meshes.join();
    const empty = { partitions: 1, state: z.null(), initial: null, events: {}, fold: {} };
    const Driver = entity("driver", { ...empty, commands: { pay: job } });
    const refusal = new MeshError("INVALID_INPUT", "The card has expired.");
    await mesh.host(Till, { debit: () => Promise.reject(refusal) });
    await mesh.host(Driver, { pay: (car) => mesh.get(Till).debit(car).catch(asOwn) });
    const sent = await mesh.get(Driver, "kim").pay.send("van");
    await expect(sent.result()).rejects.toMatchObject({ code: "INVALID_INPUT" });
    expect(await letters(mesh)).toEqual([]);
  });
});

test("a question that expires takes no late answer", async () => {
  const mesh = await meshes.join();
  const waive = { input: z.void(), output: z.boolean(), durable: true } as const;
  const Desk = agent("desk", { capabilities: { waive } });
  const options = { schema: z.boolean(), expires: "1s", otherwise: false } as const;
  await mesh.host(Desk, {
    waive: async (_, { id }) =>
      (await mesh.questions.ask("Waive the fee?", { ...options, key: id })).answer,
  });
  expect(await (await mesh.submit(Desk, "waive", undefined)).result()).toBe(false);
  expect((await mesh.questions.list()).questions).toEqual([]);
});

test("a retry sees the present state of an entity that it reads with at", async () => {
  const mesh = await meshes.join();
  const none = { input: z.void(), output: z.void() };
  const Car = entity("car", {
    partitions: 1,
    state: z.boolean(),
    initial: false,
    events: { called: z.null(), returned: z.null() },
    fold: { called: (isBack) => isBack, returned: () => true },
    commands: { call: none, giveBack: none },
  });
  await mesh.host(Car, {
    call: (_, context) => context.emit("called", null),
    giveBack: (_, context) => context.emit("returned", null),
  });
  const [called, returned, looks] = [gate(), gate(), [] as boolean[]];
  const close = { on, durable: { retry: { first: "10ms" } } } as const;
  await mesh.host(agent("desk", { capabilities: { close } }), {
    async close({ car }, context) {
      looks.push((await mesh.get(Car, car).at(new Date())).state);
      if (looks.at(-1)) return;
      await mesh.get(Car, car).call(undefined, { id: `${context.id}:call` });
      called.open();
      await returned.opened;
      throw new Error("The car is still out.");
    },
  });
  await rent(mesh, "van");
  await called.opened;
  await mesh.get(Car, "van").giveBack();
  returned.open();
  await expect.poll(() => looks).toEqual([false, true]);
});

test("a field that is optional for the publisher does not reach a strict reader", async () => {
  const [mesh, seen] = [await meshes.join(), [] as unknown[]];
  const liters = z.number();
  await mesh.publish(fuelings(z.object({ liters, at: z.date().optional() })), { liters: 40 });
  const strict = fuelings(z.strictObject({ liters }));
  await mesh.subscribe(strict, (one) => void seen.push(one), { name: "books", from: "all" });
  await expect.poll(() => seen).toEqual([{ liters: 40 }]);
});

test("a CloudEvent with its content type yields its data", async () => {
  const [mesh, seen] = [await meshes.join(), [] as unknown[]];
  const schema = z.object({ id: z.string(), type: z.string() });
  const Cars = topic("cars", { schema, durable: true });
  const { key, hash } = createApiKey();
  const callers = { keys: [{ name: "fleet", hash, agents: [], publishes: ["cars"] }] };
  await using gateway = await startGateway(mesh, { port: 0, publishes: [Cars], callers });
  const data = { id: "car-3", type: "van" };
  await fetch(`${gateway.url}/topics/cars/events`, {
    method: "POST",
    headers: { "content-type": "application/cloudevents+json", authorization: `Bearer ${key}` },
    body: JSON.stringify({ specversion: "1.0", id: "e-1", source: "/fleet", type: "added", data }),
  });
  await mesh.subscribe(Cars, (one) => void seen.push(one), { from: "all" });
  await expect.poll(() => seen).toEqual([data]);
});

async function handle(mesh: Mesh, completed: number) {
  await mesh.publish(Letters, "Dear all");
  const count = async () => (await mesh.tasks.search()).counts.completed;
  await expect.poll(count).toBe(completed);
}

async function replay(listener: string, ...flags: string[]) {
  const cwd = mkdtempSync(join(tmpdir(), "plexus-ways-back-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const program = join(import.meta.dirname, "programs", "sorter.ts");
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name, SORTER_REPLAY: "1" };
  const args = ["--definition", program, "--run", "ask", "--usd", "1", "--json", ...flags];
  const { code, stdout } = await plexus(["replay", listener, ...args], { cwd, env, alone: true });
  return { code, ...(JSON.parse(stdout) as object) };
}

describe("a replay of unchanged code exits with 0", { timeout: 120_000 }, () => {
  test.each([
    ["the effect returns only what the handler uses", "sorter.label"],
    ["the loop records its tools", "sorter.weigh"],
  ])("if %s", async (_why, listener) => {
    const mesh = await meshes.join();
    await using _ = await hostSorter(mesh);
    await handle(mesh, 2);
    expect(await replay(listener)).toMatchObject({ code: 0, counts: { same: 1 } });
  });

  test("if --since leaves out the events whose records are gone", async () => {
    const mesh = await meshes.join();
    await using _ = await hostSorter(mesh);
    await handle(mesh, 2);
    await (await jetstreamManager(await meshes.nats())).streams.purge(`${meshes.name}-results`);
    const since = new Date().toISOString();
    await handle(mesh, 2);
    const report = await replay("sorter.label", "--since", since);
    expect(report).toMatchObject({ code: 0, counts: { same: 1 } });
  });
});
