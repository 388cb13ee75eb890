import { once } from "node:events";
import { agent, topic } from "@plexus/core";
import type { Mesh, SubmitOptions, TaskHandle } from "@plexus/mesh";
import { startProxy } from "@plexus/testing";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, upTo, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const job = { input: z.string(), output: z.string(), durable: true } as const;
const Press = agent("press", { capabilities: { print: job, order: job } });
const key = "issue 12";
const print = (mesh: Mesh, tenant: string, options: SubmitOptions = {}) =>
  mesh.submit(Press, "print", `for ${tenant}`, { tenant, key, ...options });

async function host(mesh: Mesh) {
  const printed: string[] = [];
  await mesh.host(Press, {
    print: (text) => (printed.push(text), text),
    order: async (text) => (await mesh.submit(Press, "print", text, { key })).result(),
  });
  return printed;
}

test.each([
  { tenants: ["north", "south", "default"], anyInput: false },
  { tenants: ["default", "north", "south"], anyInput: true },
])("$tenants have a task each, while it waits and when it has ended", async (row) => {
  const { tenants, anyInput } = row;
  const mesh = await meshes.join();
  const all = () => Array.fromAsync(tenants, (tenant) => print(mesh, tenant, { anyInput }));
  const ids = async () => (await all()).map(({ id }) => id);
  const first = await ids();
  expect(new Set(first).size).toBe(3);
  expect(await ids()).toEqual(first);
  const printed = await host(mesh);
  const texts = tenants.map((tenant) => `for ${tenant}`);
  expect(await Promise.all((await all()).map((task) => task.result()))).toEqual(texts);
  expect(await ids()).toEqual(first);
  expect(await (await print(mesh, "west", { anyInput })).result()).toBe("for west");
  expect(printed).toHaveLength(4);
  expect((await mesh.tasks.search({ text: key })).tasks).toHaveLength(4);
});

test("tenants that race for a key get their own results, once each", async () => {
  const [one, two] = [await meshes.join(), await meshes.join()];
  const printed = await host(one);
  const tenants = upTo(24).map((n) => `shop-${n % 12}`);
  const results = tenants.map(async (tenant, n) =>
    (await print(n < 12 ? one : two, tenant)).result(),
  );
  expect(await Promise.all(results)).toEqual(tenants.map((tenant) => `for ${tenant}`));
  expect(printed).toHaveLength(12);
});

test("work without a tenant does not get a tenant's task that ends while it submits", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const [mesh, far] = [await meshes.join(), await meshes.join({ servers: proxy.url })];
  const [began, looked] = [gate(), gate()];
  await mesh.host(Press, {
    print: (text) => (began.open(), looked.opened.then(() => text)),
    order: (text) => text,
  });
  await (await far.submit(Press, "order", "opens the streams")).result();
  const { id } = await print(mesh, "north");
  await began.opened;
  const nats = await meshes.nats();
  nats.subscribe(`$JS.API.STREAM.MSG.GET.${meshes.name}-results`, {
    callback: (_, request) => void (request.string().includes(id) && looked.open()),
  });
  await nats.flush();
  proxy.delay(200);
  expect(await (await print(far, "default")).result()).toBe("for default");
});

test.each([
  { tenant: "south", hasEnded: true },
  { tenant: "default", hasEnded: true },
  { tenant: "default", hasEnded: false },
])("a key outlives the result of the tenant that has used it first: %o", async (row) => {
  const { tenant, hasEnded } = row;
  const mesh = await meshes.join();
  const printed = await host(mesh);
  const first = await print(mesh, "north");
  const second = await print(mesh, tenant, hasEnded ? {} : { delay: "1h" });
  await Promise.all([first.result(), hasEnded && second.result()]);
  const { streams } = await jetstreamManager(await meshes.nats());
  await streams.purge(`${meshes.name}-tasks`, {
    filter: `${meshes.name}.task.*.*.*.*.${first.id}`,
  });
  const filter = `${meshes.name}.done.${first.id}`;
  expect((await streams.purge(`${meshes.name}-results`, { filter })).purged).toBe(1);
  expect((await print(mesh, tenant)).id).toBe(second.id);
  expect(printed).toHaveLength(hasEnded ? 2 : 1);
  const other = mesh.submit(Press, "print", "other", { tenant, key });
  await expect(other).rejects.toMatchObject({ code: "CONFLICT", details: { task: second.id } });
});

test.each([
  { tenant: "default", isFirstTied: true },
  { tenant: "south", isFirstTied: true },
  { tenant: "south", isFirstTied: undefined },
])("cancelWithParent concerns only the task of its own tenant: %o", async (row) => {
  const { tenant, isFirstTied } = row;
  const mesh = await meshes.join();
  const children = Promise.withResolvers<TaskHandle[]>();
  await mesh.host(Press, {
    print: (text) => text,
    async order(text, { signal }) {
      const first = { delay: "1h", ...(isFirstTied && { cancelWithParent: true }) } as const;
      children.resolve([
        await print(mesh, "north", first),
        await print(mesh, tenant, { delay: "1h", cancelWithParent: !isFirstTied }),
      ]);
      await once(signal, "abort");
      return text;
    },
  });
  const parent = await mesh.submit(Press, "order", "both");
  const tasks = await children.promise;
  await parent.cancel();
  const states = await Array.fromAsync(tasks, async (task) => (await task.status()).state);
  expect(states).toEqual(isFirstTied ? ["canceled", "submitted"] : ["submitted", "canceled"]);
});

test("one tenant's cancellation leaves the key to the others", async () => {
  const mesh = await meshes.join();
  await (await print(mesh, "north")).cancel();
  await (await print(mesh, "south")).cancel();
  await host(mesh);
  expect(await (await print(mesh, "west")).result()).toBe("for west");
  expect(await (await print(mesh, "south", { ifCanceled: "anew" })).result()).toBe("for south");
  await expect((await print(mesh, "north")).result()).rejects.toMatchObject({ code: "CANCELED" });
});

test("a child's key belongs to the tenant of its parent", async () => {
  const mesh = await meshes.join();
  await host(mesh);
  for (const tenant of ["north", "south"])
    expect(await (await mesh.submit(Press, "order", tenant, { tenant })).result()).toBe(tenant);
});

test("a listener that runs again gets each tenant's task, in whichever order it asks", async () => {
  const mesh = await meshes.join();
  await host(mesh);
  const Days = topic("days", { schema: z.int(), durable: true });
  const retry = { attempts: 2, first: 5, max: 5 };
  const Editor = agent("editor", { capabilities: { day: { on: Days, durable: { retry } } } });
  const results = Promise.withResolvers<string[]>();
  await mesh.host(Editor, {
    async day(_, { attempt }) {
      const tenants = attempt === 1 ? ["north", "south"] : ["south", "north"];
      const tasks = await Array.fromAsync(tenants, (tenant) => print(mesh, tenant));
      if (attempt === 1) throw new Error("Out of ink.");
      results.resolve(await Promise.all(tasks.map((task) => task.result())));
    },
  });
  await mesh.publish(Days, 1);
  expect(await results.promise).toEqual(["for south", "for north"]);
});
