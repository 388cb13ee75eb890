import { MeshError, agent, topic } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Command, END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const SOON = { timeout: 15_000 };
const job = { input: z.string(), output: z.string(), durable: { retry: { attempts: 1 } } };
const Kiln = agent("kiln", { capabilities: { fire: job } });
const Orders = topic("orders", { schema: z.string(), durable: true });
const Studio = agent("studio", {
  capabilities: { make: job, take: { on: Orders, durable: job.durable } },
});
const bug = () => new MeshError("INVALID_INPUT", "a bug");
const letters = (mesh: Mesh) => mesh.tasks.deadLetters.list();

/** Hosts the kiln until it has fired this many pots. Returns all that it fires. */
async function fire(mesh: Mesh, count: number): Promise<string[]> {
  const fired: string[] = [];
  await mesh.host(Kiln, { fire: (pot) => (fired.push(pot), `fired ${pot}`) });
  const done = () => mesh.tasks.list({ agent: "kiln", state: "completed" });
  await expect.poll(done, SOON).toHaveLength(count);
  return fired;
}

async function pruneResults(mesh: Mesh): Promise<void> {
  const left = async () => {
    await mesh.prune({ results: "1s" }, { once: true });
    return mesh.tasks.list({ agent: "kiln" });
  };
  await expect.poll(left, SOON).toEqual([]);
}

/** Hosts a studio whose handlers submit two children, and then fail unless they are mended. */
function openStudio(mesh: Mesh, state: { isMended: boolean }, seen: string[] = []) {
  async function make(pot: string): Promise<string> {
    const keyed = await mesh.submit(Kiln, "fire", pot, { key: pot });
    const keyless = await mesh.submit(Kiln, "fire", `lid of ${pot}`);
    if (!state.isMended) throw bug();
    seen.push(await keyed.result(), await keyless.result());
    return pot;
  }
  return mesh.host(Studio, { make, take: async (pot) => void (await make(pot)) });
}

test("dead work gets the results of children that have ended after it, also after a prune", async () => {
  const mesh = await meshes.join();
  const [state, seen] = [{ isMended: false }, [] as string[]];
  await openStudio(mesh, state, seen);
  await mesh.submit(Studio, "make", "jug");
  await mesh.publish(Orders, "urn");
  await expect.poll(() => letters(mesh), SOON).toHaveLength(2);
  const fired = await fire(mesh, 4);
  await pruneResults(mesh);

  state.isMended = true;
  for (const { id } of await letters(mesh)) await (await mesh.tasks.deadLetters.retry(id)).result();
  expect(seen).toEqual(expect.arrayContaining(fired.map((pot) => `fired ${pot}`)));
  expect(fired).toHaveLength(4);
});

test("children whose results nobody could keep run again only if an operator asks", async () => {
  const [mesh, first] = [await meshes.join(), await meshes.join()];
  await openStudio(first, { isMended: false });
  const { id } = await mesh.submit(Studio, "make", "jug");
  await expect.poll(() => letters(mesh), SOON).toHaveLength(1);
  await first.close();
  const fired = await fire(mesh, 2);
  await pruneResults(mesh);

  await openStudio(mesh, { isMended: true });
  const { deadLetters } = mesh.tasks;
  await expect((await deadLetters.retry(id)).result()).rejects.toMatchObject({ code: "NO_VALUE" });
  expect(fired).toHaveLength(2);
  expect(await (await deadLetters.retry(id, { dropFailures: true })).result()).toBe("jug");
  expect(fired).toHaveLength(4);
});

/** A graph whose node submits two children, asks a person, and then awaits them. */
function glazing(mesh: Mesh) {
  return new StateGraph({ fired: z.array(z.string()).optional() }, { name: "glaze" })
    .addNode("ask", async (_, context) => {
      const keyed = await mesh.submit(Kiln, "fire", "tile", { key: "tile" });
      const keyless = await mesh.submit(Kiln, "fire", "vase");
      context.interrupt("Which color?");
      return { fired: [await keyed.result(), await keyless.result()] };
    })
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
}

const answer = (mesh: Mesh) =>
  remoteGraph(mesh, glazing(mesh)).invoke(new Command({ resume: "blue" }), { thread: "t" });

test("a node gets the results of children that have ended while its run has waited", async () => {
  const [mesh, first] = [await meshes.join(), await meshes.join()];
  await hostGraph(first, glazing(first));
  const remote = remoteGraph(mesh, glazing(mesh));
  await remote.invoke({}, { thread: "t" });
  const position = async () => (await remote.getState("t")).checkpoint;
  const asked = await position();
  const fired = await fire(mesh, 2);
  await expect.poll(position, SOON).toBe(asked + 2);
  await pruneResults(mesh);
  await first.close();

  await hostGraph(mesh, glazing(mesh));
  expect(await answer(mesh)).toMatchObject({ output: { fired: ["fired tile", "fired vase"] } });
  expect(fired).toHaveLength(2);
});

test("a node submits no child again whose result nobody could keep", async () => {
  const [mesh, first] = [await meshes.join(), await meshes.join()];
  await hostGraph(first, glazing(first));
  await remoteGraph(mesh, glazing(mesh)).invoke({}, { thread: "t" });
  await first.close();
  const fired = await fire(mesh, 2);
  await pruneResults(mesh);

  await hostGraph(mesh, glazing(mesh));
  await expect(answer(mesh)).rejects.toMatchObject({ code: "NO_VALUE" });
  expect(fired).toHaveLength(2);
});

test("a handler that waits on another host gets results that have expired meanwhile", async () => {
  const tasks = { results: "2s" } as const;
  const [mesh, first] = [await meshes.join({ tasks }), await meshes.join({ tasks })];
  const approval = Promise.withResolvers<void>();
  let waiting = 0;
  const open = (on: Mesh, approved: Promise<void>) => {
    async function make(pot: string): Promise<string> {
      const keyed = await on.submit(Kiln, "fire", pot, { key: pot });
      const keyless = await on.submit(Kiln, "fire", `lid of ${pot}`);
      waiting++;
      await approved;
      return `${await keyed.result()}, ${await keyless.result()}`;
    }
    return on.host(Studio, { make, take() {} }, { drainTimeout: 1 });
  };
  await open(first, new Promise(() => {}));
  const parent = await mesh.submit(Studio, "make", "bowl");
  await expect.poll(() => waiting, SOON).toBe(1);
  await first.close();
  await open(mesh, approval.promise);
  await expect.poll(() => waiting, SOON).toBe(2);
  const fired: string[] = [];
  await mesh.host(Kiln, { fire: (pot) => (fired.push(pot), `fired ${pot}`) });
  await expect.poll(() => mesh.tasks.list({ agent: "kiln" }), SOON).toEqual([]);

  approval.resolve();
  expect(await parent.result()).toBe("fired bowl, fired lid of bowl");
  expect(fired).toHaveLength(2);
});
