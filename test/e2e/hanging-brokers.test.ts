import { setTimeout as sleep } from "node:timers/promises";
import { agent, journal, silence, state } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { Account, hostAccounts } from "../support/account.ts";
import { gate, silent } from "../support/mesh.ts";

const timeout = "3s";
const Stock = state("stock", { schema: z.number() });
const Notes = journal("notes", { events: { noted: z.object({}) } });
const io = { input: z.string(), output: z.string() };
const Store = agent("store", {
  capabilities: { look: { ...io, idempotent: true }, sell: io, order: { ...io, durable: true } },
});
const Clerk = agent("clerk", {
  capabilities: { work: { ...io, durable: { retry: { attempts: 1 } } } },
});

/** An operation calls `hung` at the point where the broker is to hang. */
type Operations = Record<string, (hung: () => Promise<void>) => Promise<unknown>>;

const after = (operation: () => Promise<unknown>) => (hung: () => Promise<void>) =>
  hung().then(operation);

/** Runs each operation in a task with one attempt, and returns how the tasks end. */
async function duringHang(mesh: Mesh, hang: () => Promise<Disposable>, operations: Operations) {
  const names = Object.keys(operations);
  const [ready, paused] = [new Set<string>(), gate()];
  const work = async (name: string) => {
    await operations[name]!(() => (ready.add(name), paused.opened));
    return "done";
  };
  await mesh.host(Clerk, { work }, { concurrency: 64 });
  const tasks = await Promise.all(names.map((name) => mesh.submit(Clerk, "work", name)));
  await expect.poll(() => ready).toEqual(new Set(names));
  {
    using _ = await hang();
    paused.open();
    await sleep(6_000);
  }
  const ends = await Promise.all(tasks.map((task) => task.result().catch(({ code }) => code)));
  return Object.fromEntries(names.map((name, at) => [name, ends[at]]));
}

test("a broker that hangs fails only the work whose repeat could double something", async () => {
  const usual = silence.ms;
  onTestFinished(() => void (silence.ms = usual));
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, http: false, log: silent });
  const [stock, ordered] = [mesh.state(Stock), gate()];
  await stock.set("pears", 0);
  await stock.get("pears"); // with a copy of the state, an update writes without reading first
  await hostAccounts(mesh);
  const order = (text: string) => ordered.opened.then(() => text);
  await mesh.host(Store, { look: (text) => text, sell: (text) => text, order });
  const deposit = (key: string, options = {}) =>
    mesh.get(Account, key).deposit({ cents: 1, note: "tip" }, options);
  for (const key of ["ann", "bob", "cy"]) await deposit(key);
  const noted = { type: "noted", data: {} } as const;
  const { sequence } = await mesh.journal(Notes).append("a", noted);
  const counted = await mesh.project(Notes, { name: "count", initial: 0, on: {} });
  const awaitOrder = async (hung: () => Promise<void>, options = {}) => {
    const task = await mesh.submit(Store, "order", "figs", options);
    await hung();
    return task.result({ timeout });
  };
  const repeatable: Operations = {
    get: after(() => stock.get("pears", { timeout })),
    set: after(() => stock.set("plums", 1, { timeout })),
    lock: after(async () => (await mesh.lock("till", { intent: "sum", wait: timeout })).release()),
    projection: after(() => counted.waitFor(sequence + 1, { timeout })),
    "idempotent call": after(() => mesh.get(Store).look("figs", { timeout })),
    "command with an id": after(() => deposit("ann", { id: "tip", timeout })),
    "command without a timeout": after(() => deposit("bob")),
    "result with a key": (hung) => awaitOrder(hung, { key: "figs" }),
  };
  const doubtful: Operations = {
    update: after(() => stock.update("pears", (count = 0) => count + 1, { timeout })),
    call: after(() => mesh.get(Store).sell("figs", { timeout })),
    command: after(() => deposit("cy", { timeout })),
    result: awaitOrder,
  };
  const hang = async () => {
    await broker.pause();
    silence.ms = 3_000; // the default timeout of a command
    return {
      [Symbol.dispose]() {
        silence.ms = usual;
        broker.resume();
        ordered.open();
        void mesh.journal(Notes).append("a", noted);
      },
    };
  };

  expect(await duringHang(mesh, hang, { ...repeatable, ...doubtful })).toEqual({
    ...Object.fromEntries(Object.keys(repeatable).map((name) => [name, "done"])),
    ...Object.fromEntries(Object.keys(doubtful).map((name) => [name, "TIMEOUT"])),
  });
  expect((await stock.get("pears"))!.value).toBe(1);
  for (const key of ["ann", "bob"])
    expect((await mesh.get(Account, key).at(new Date())).state.cents).toBe(2);
});
