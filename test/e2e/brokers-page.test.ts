import { readFile } from "node:fs/promises";
import { agent } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { silent } from "../support/mesh.ts";

const numbers = { input: z.number(), output: z.number() };
const Analyst = agent("analyst", {
  capabilities: { score: numbers, settle: { ...numbers, durable: true } },
});
const Other = agent("other", { capabilities: { score: numbers } });

test("the users on the page about brokers may do what it says, and nothing else", async () => {
  const page = await readFile(new URL("../../docs/operating/brokers.md", import.meta.url), "utf8");
  const config = /```conf\n(.*?)```/s.exec(page)![1]!;
  await using broker = await startBroker({ config });
  const join = (user: string): Promise<Mesh> =>
    connect({ servers: broker.url, user, password: "secret", http: false, log: silent });
  await using desk = await join("agent");
  await desk.host(Analyst, { score: (n) => n + 1, settle: (n) => 2 * n });
  await desk.host(Other, { score: (n) => n });
  expect(await (await desk.submit(Analyst, "settle", 4)).result()).toBe(8);
  await (await desk.lock("one", { intent: "test" })).release();

  await using clerk = await join("clerk");
  await clerk.agents.waitFor(Other);
  expect(await clerk.get(Analyst).score(1)).toBe(2);
  const refused = { code: "UNAUTHORIZED" };
  await expect(clerk.get(Other).score(1)).rejects.toMatchObject(refused);
  await expect(clerk.submit(Analyst, "settle", 1)).rejects.toMatchObject(refused);
  await expect(clerk.host(Analyst, { score: () => 0, settle: () => 0 })).rejects.toMatchObject(
    refused,
  );

  const access = ["--server", broker.url, "--user", "clerk", "--password", "secret"];
  const [agents, tail, halt] = [
    await plexus(["agents", "ls", ...access]),
    await plexus(["tail", ...access]),
    await plexus(["halt", "other", ...access]),
  ];
  expect(agents).toMatchObject({ code: 0, stderr: "" });
  expect(tail).toMatchObject({ code: 4, stderr: expect.stringContaining("plexus.tap.>") });
  expect(halt).toMatchObject({
    code: 4,
    stderr: expect.stringContaining("Allow it to publish on $KV.plexus-registry.halts."),
  });
});
