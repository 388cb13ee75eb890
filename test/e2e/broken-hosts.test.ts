import { MeshError, agent, topic, withFacts } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();
const Pages = topic("pages.{n}", { schema: z.object({ n: z.number() }), durable: true });
const Reader = agent("reader", {
  capabilities: {
    read: { on: Pages },
    check: { input: z.number(), output: z.number(), durable: true },
  },
});
const PATIENCE = { timeout: 30_000 };

/** Starts a host whose provider answers each request with this status. */
async function host(status = 200) {
  const [mesh, server] = [await meshes.join(), await models.server()];
  if (status !== 200) for (const _ of upTo(200)) server.next({ kind: "status", status });
  const llm = await models.open({ groups: { default: { deployments: [deployment(server)] } } });
  const seen = { begun: [] as number[], done: [] as number[], attempts: new Set<number>() };
  const work = async (n: number, { attempt }: { attempt: number }) => {
    seen.begun.push(n);
    seen.attempts.add(attempt);
    await llm.generate("default", `Read page ${n}.`);
    return seen.done.push(n);
  };
  await mesh.host(Reader, {
    read: async ({ n }, context) => void (await work(n, context)),
    check: work,
  });
  return { mesh, ...seen };
}

async function knowEachOther(...hosts: Awaited<ReturnType<typeof host>>[]) {
  for (const { mesh } of hosts)
    await expect.poll(() => mesh.agents("reader")).toHaveLength(hosts.length);
}

test.for([401, 402, 404])("a host whose model answers %i passes its work on", async (status) => {
  const [healthy, broken] = [await host(), await host(status)];
  const { mesh } = healthy;
  await knowEachOther(healthy, broken);
  await Promise.all(
    upTo(20).flatMap((n) => [mesh.publish(Pages, { n }), mesh.submit(Reader, "check", 20 + n)]),
  );
  await expect.poll(() => healthy.done.toSorted((a, b) => a - b), PATIENCE).toEqual(upTo(40));
  expect(broken.begun).not.toEqual([]);
  expect([...healthy.attempts]).toEqual([1]);
  expect(await mesh.tasks.deadLetters.list()).toEqual([]);
});

test("a tenant's task outlasts the probes of a broken host while the healthy one is busy", async () => {
  const [healthy, broken] = [await meshes.join(), await meshes.join()];
  const gate = Promise.withResolvers<number>();
  const check = (n: number) => (n === 0 ? gate.promise : n);
  await healthy.host(Reader, { read() {}, check }, { taskConcurrency: 1 });
  const busy = await healthy.submit(Reader, "check", 0, { tenant: "acme" });
  await expect.poll(async () => (await busy.status()).state, PATIENCE).toBe("working");
  let passes = 0;
  const refused = () => {
    if (++passes > 5) gate.resolve(0);
    throw withFacts(new MeshError("UNAUTHORIZED", "The key is refused."), { hostFaultMs: 0 });
  };
  await broken.host(Reader, { read() {}, check: refused });
  await expect.poll(() => broken.agents("reader")).toHaveLength(2);
  const task = await healthy.submit(Reader, "check", 1, { tenant: "acme" });
  expect(await task.result().finally(() => gate.resolve(0))).toBe(1);
}, 120_000);

test("a broken host stops taking work", async () => {
  const [healthy, broken] = [await host(), await host(401)];
  await knowEachOther(healthy, broken);
  for (const n of upTo(30)) {
    const task = await healthy.mesh.submit(Reader, "check", n);
    await task.result().catch(() => undefined);
  }
  expect(broken.begun.length).toBeLessThan(5);
  expect(healthy.done).toHaveLength(30);
});

test.for([1, 3])("work ends with the model's error if all %i hosts are broken", async (count) => {
  const hosts = await Promise.all(upTo(count).map(() => host(401)));
  const { mesh } = hosts[0]!;
  await knowEachOther(...hosts);
  for (const n of upTo(12)) await mesh.publish(Pages, { n });
  await expect.poll(() => mesh.tasks.deadLetters.list(), PATIENCE).toHaveLength(12);
  for (const { reason, message } of await mesh.tasks.deadLetters.list())
    expect([reason, message]).toEqual(["UNAUTHORIZED", expect.stringContaining("main")]);
});

test("requests that the model refuses stop no host, and are not passed on", async () => {
  const hosts = [await host(400), await host(400)];
  const { mesh } = hosts[0]!;
  await knowEachOther(...hosts);
  for (const n of upTo(12)) await mesh.publish(Pages, { n });
  await expect.poll(() => mesh.tasks.deadLetters.list(), PATIENCE).toHaveLength(12);
  expect(hosts.flatMap(({ begun }) => begun)).toHaveLength(12);
  for (const { failing } of mesh.agents("reader")) expect(failing).toBeUndefined();
});
