import { agent } from "@plexus/core";
import type { InstanceInfo } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { inTurn, upTo, useMeshes } from "../support/mesh.ts";

const number = { input: z.number(), output: z.number() };
const Quote = agent("quote", {
  capabilities: { get: number, keep: { ...number, durable: true } },
});

const meshes = useMeshes();

test("plexus agents ls and inspect show which instance fails, since when and why", async () => {
  const [good, bad, caller] = [await meshes.join(), await meshes.join(), await meshes.join()];
  await good.host(Quote, { get: (n) => n, keep: (n) => n });
  const { info } = await bad.host(Quote, {
    get: () => {
      throw new Error("no prices\u001B[31m today");
    },
    keep: (n) => n,
  });
  await caller.agents.waitFor(Quote, { instances: 2 });
  const { get } = caller.get(Quote, { placement: "roundRobin" });
  await inTurn(upTo(20), (n) => get(n).catch(() => undefined));
  await expect.poll(() => caller.agents("quote").some(({ failing }) => failing)).toBe(true);

  await (await caller.submit(Quote, "keep", 1)).result();

  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const listed = await plexus(["agents", "ls"], { env });
  const since = String.raw`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ`;
  const line = `^quote\\.get at ${info.instance} fails since ${since}: AGENT_FAILED`;
  expect(listed.stderr).toMatch(new RegExp(`${line}\n$`));
  const inspected = await plexus(["agents", "inspect", "quote"], { env });
  expect(inspected.stdout).toMatch(new RegExp(`^${info.instance} .* failing `, "m"));
  expect(inspected.stdout).toContain("keep (durable)");
  expect(inspected.stdout).toMatch(/ get 0, keep 0 +keep [01]/);
  expect(inspected.stdout).toMatch(/ keep 1 \(\d+\.\d ms\)$/m);
  expect(inspected.stdout).toMatch(new RegExp(`${line}: Error: no prices`, "m"));
  expect(inspected.stdout).not.toContain("\u001B[31m today");
  const json = await plexus(["agents", "ls", "--json"], { env });
  const found = JSON.parse(json.stdout) as InstanceInfo[];
  expect(found.filter(({ failing }) => failing)).toMatchObject([
    { instance: info.instance, failing: { get: { code: "AGENT_FAILED" } } },
  ]);
});
