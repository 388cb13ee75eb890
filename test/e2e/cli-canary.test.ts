import { agent, entity } from "@plexus/core";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { upTo, useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();

const desk = (version: string) =>
  agent("desk", { version, capabilities: { ask: { input: z.null(), output: z.string() } } });

test("plexus agents shows zones, and sets, judges and ends a canary", async () => {
  const mesh = await meshes.join({ zone: "eu-1a", host: "node-1" });
  for (const version of ["1.0.0", "2.0.0"]) await mesh.host(desk(version), { ask: () => version });
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const agents = (...args: string[]) => plexus(["agents", ...args], { env });

  const set = await agents("canary", "set", "desk", "2.0.0", "100%");
  expect(set.stdout).toMatch(/^desk 2.0.0 has a share of 100%, set by .*It has 1 of 2 instances/);
  await expect.poll(() => mesh.canaries.list()).toHaveLength(1);
  await Promise.all(upTo(20).map(() => mesh.get(desk("1.0.0")).ask(null)));
  const [listed, stats, wrong] = [
    await agents("ls", "--wide"),
    await agents("stats", "desk"),
    await agents("canary", "set", "desk", "2.0.0", "5"),
  ];
  expect(listed.stdout).toMatch(/2\.0\.0 +eu-1a +node-1/);
  expect(listed.stderr).toContain("desk 2.0.0 has a share of 100%");
  expect(stats.stdout).toMatch(
    /VERSION +INSTANCES +SHARE +FAILED.*\n1.0.0 +1 +0% +- .*\n2.0.0 +1 +100% +0% /,
  );
  expect([wrong.code, wrong.stderr]).toEqual([2, expect.stringContaining("such as 5% or 0.05")]);

  expect((await plexus(["doctor"], { env })).stdout).toContain("desk 2.0.0 is a canary");

  expect((await agents("canary", "end", "desk")).code).toBe(0);
  await expect.poll(() => mesh.canaries.list()).toStrictEqual([]);
});

test("a graph's threads follow the share of its hosts and of an operator, and a share of 0% takes over from the last other host", async () => {
  const host = async (version: string) => {
    const graph = new StateGraph({ by: z.string() }, { name: "stamp", version })
      .addNode("sign", () => ({ by: version }))
      .addEdge(START, "sign")
      .addEdge("sign", END);
    return hostGraph(await meshes.join(), graph.compile());
  };
  const old = await host("1.0.0");
  vi.stubEnv("PLEXUS_CANARY", "100%");
  await host("2.0.0").finally(() => vi.unstubAllEnvs());
  const mesh = await meshes.join();
  const sign = async () => (await remoteGraph(mesh, "stamp").invoke({ by: "" })).output;
  const allBy = (by: string) =>
    expect
      .poll(() => Promise.all(upTo(16).map(sign)), { timeout: 30_000, interval: 400 })
      .toEqual(upTo(16).map(() => ({ by })));
  await allBy("2.0.0");
  await mesh.canaries.set("workflow-stamp", { version: "2.0.0", share: 0 });
  await allBy("1.0.0");
  await old.drain();
  await allBy("2.0.0");
});

test("an assistant's share covers its jobs", async () => {
  const mesh = await meshes.join();
  for (const version of ["1.0.0", "2.0.0"])
    await mesh.host({ ...desk(version), name: "jobs-of-help" }, { ask: () => version });
  await mesh.canaries.set("assistant-help", { version: "2.0.0", share: 0 });
  await expect
    .poll(() => mesh.canaries.list())
    .toContainEqual(expect.objectContaining({ agent: "jobs-of-help", share: 0 }));
});

test("a share for an entity is stored with a warning", async () => {
  const commands = { ping: { input: z.null(), output: z.null() } };
  const Till = entity("till", {
    state: z.null(),
    initial: null,
    events: {},
    fold: {},
    commands,
    partitions: 1,
  });
  await (await meshes.join()).host(Till, { ping: () => null });
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const set = await plexus(["agents", "canary", "set", "till", "0.0.0", "5%"], { env });
  expect([set.code, set.stderr]).toEqual([0, expect.stringContaining("till has no effect")]);
});

test.each(["workflow-help", "assistant-help"])(
  "a share for a bare name points to %s",
  async (name) => {
    await (await meshes.join()).host({ ...desk("2.0.0"), name }, { ask: () => "" });
    const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
    const set = await plexus(["agents", "canary", "set", "help", "2.0.0", "0%"], { env });
    expect([set.code, set.stderr]).toEqual([0, expect.stringContaining(`Did you mean ${name}?`)]);
  },
);
