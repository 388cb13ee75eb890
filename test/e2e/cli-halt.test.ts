import { agent } from "@plexus/core";
import type { InstanceInfo } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();

const number = z.number();
const Trader = agent("trader", {
  capabilities: {
    quote: { input: number, output: number },
    buy: { input: number, output: number, durable: true },
  },
});
const echo = (n: number): number => n;

test("plexus halt stops what it names, tells of it everywhere, and plexus resume goes on", async () => {
  const host = await meshes.join();
  await host.host(Trader, { quote: echo, buy: echo });
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const run = (...args: string[]) => plexus(args, { env });
  const json = async (...args: string[]) => JSON.parse((await run(...args, "--json")).stdout);

  expect(await run("halt")).toMatchObject({
    code: 0,
    stdout: `Nothing is halted in mesh ${meshes.name}.\n`,
  });
  const halted = await run("halt", "trader.buy", "--reason", "it buys\n\u001B[31mtoo much");
  expect([halted.code, halted.stderr]).toEqual([0, ""]);
  expect(halted.stdout).toMatch(/^trader\.buy is halted since \S+Z by \S+: it buys.*too much\n/);
  expect(halted.stdout).toContain("plexus resume trader.buy\n");
  expect(halted.stdout).not.toContain("\u001B");

  const [listed] = await json("halt");
  expect(listed).toMatchObject({ agent: "trader", capability: "buy", at: expect.any(Number) });
  expect(await json("agents", "ls")).toMatchObject([{ agent: "trader", halts: [listed] }]);
  expect(await json("agents", "inspect", "trader")).toMatchObject({ halts: [listed] });
  expect((await run("agents", "inspect", "trader")).stdout).toContain("trader.buy is halted");
  expect((await run("task", "submit", "trader", "buy", "2")).stderr).toMatch(
    /^trader\.buy is halted .*\nThe task waits for: plexus resume trader\.buy\n$/,
  );
  const task = await host.submit(Trader, "buy", 1);
  expect(await json("task", "show", task.id)).toMatchObject({ state: "submitted", halt: listed });
  expect((await run("task", "show", task.id)).stdout).toContain("trader.buy is halted");

  for (const target of ["trader", "--all"]) {
    expect(await run("resume", target)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("plexus resume trader.buy"),
    });
  }
  expect(await json("resume", "trader.buy")).toEqual({ resumed: listed, halts: [] });
  expect(await task.result()).toBe(1);
  const instances: InstanceInfo[] = await json("agents", "ls");
  expect(instances[0]).not.toHaveProperty("halts");
});

test("plexus halt says what it cannot do", async () => {
  const host = await meshes.join();
  await host.host(Trader, { quote: echo, buy: echo });
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const run = (...args: string[]) => plexus(args, { env });
  const unnamed = { code: 2, stderr: expect.stringContaining("--all") };
  const [absent, bare, both, none, bad] = [
    await run("halt", "trade"),
    await run("halt", "--finish"),
    await run("halt", "trader", "--all"),
    await run("resume"),
    await run("halt", "a.b.c"),
  ];
  expect(absent).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("Did you mean trader?"),
  });
  expect(bare).toMatchObject(unnamed);
  expect(both).toMatchObject(unnamed);
  expect(none).toMatchObject(unnamed);
  expect(bad).toMatchObject({ code: 2, stderr: expect.stringContaining("agent.capability") });
});
