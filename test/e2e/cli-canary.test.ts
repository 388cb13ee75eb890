import { agent } from "@plexus/core";
import { expect, test } from "vitest";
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

  expect((await agents("canary", "end", "desk")).code).toBe(0);
  await expect.poll(() => mesh.canaries.list()).toStrictEqual([]);
});
